package fencing

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
)

var errLate = errors.New("somebody else has had the lock since")

// saveReport writes one row, unless a later holder has written it, or read it to do so.
func saveReport(ctx context.Context, db *pgx.Conn, id, text string, fence uint64) error {
	done, err := db.Exec(ctx, "UPDATE reports SET text = $2, fence = $3 WHERE id = $1 AND fence <= $3", id, text, fence)
	if err == nil && done.RowsAffected() == 0 {
		err = errLate
	}
	return err
}

func Example_postgresRow() {
	db, err := pgx.Connect(ctx, "postgres://test@"+postgresAddr+"/postgres")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = db.Close(ctx) }()
	if _, err := db.Exec(ctx, `CREATE TABLE reports (id text PRIMARY KEY, text text, fence bigint NOT NULL DEFAULT 0);
		INSERT INTO reports VALUES ('june', 'nothing yet')`); err != nil {
		log.Fatal(err)
	}
	first, second := twoHolders("june")
	fmt.Println("second:", saveReport(ctx, db, "june", "all of it", second.Fence()))
	fmt.Println("first:", saveReport(ctx, db, "june", "a half", first.Fence()))
	// Output:
	// second: <nil>
	// first: somebody else has had the lock since
}

// inJob runs work in a transaction that no earlier holder of the job's lock can commit:
// the row of the job stands for all that the job writes, whatever tables that is in.
func inJob(ctx context.Context, db *pgx.Conn, job string, fence uint64, work func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		// First: the row stays locked until the end, so that nobody overtakes.
		done, err := tx.Exec(ctx, "UPDATE jobs SET fence = $2 WHERE name = $1 AND fence <= $2", job, fence)
		if err != nil {
			return err
		}
		if done.RowsAffected() == 0 {
			return errLate
		}
		return work(tx)
	})
}

func Example_postgresJob() {
	db, err := pgx.Connect(ctx, "postgres://test@"+postgresAddr+"/postgres")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = db.Close(ctx) }()
	if _, err := db.Exec(ctx, `CREATE TABLE jobs (name text PRIMARY KEY, fence bigint NOT NULL DEFAULT 0);
		CREATE TABLE balances (account text, amount int);
		INSERT INTO jobs VALUES ('import')`); err != nil {
		log.Fatal(err)
	}
	replace := func(amount int) func(pgx.Tx) error {
		return func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "DELETE FROM balances"); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "INSERT INTO balances SELECT 'account ' || n, $1 FROM generate_series(1, 1000) n", amount)
			return err
		}
	}
	first, second := twoHolders("import")
	fmt.Println("second:", inJob(ctx, db, "import", second.Fence(), replace(20)))
	fmt.Println("first:", inJob(ctx, db, "import", first.Fence(), replace(10)))
	var least, most int
	if err := db.QueryRow(ctx, "SELECT min(amount), max(amount) FROM balances").Scan(&least, &most); err != nil {
		log.Fatal(err)
	}
	fmt.Println("all balances are from", least, "to", most)
	// Output:
	// second: <nil>
	// first: somebody else has had the lock since
	// all balances are from 20 to 20
}
