package fencing

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
)

// errLate means that the token is stale. The examples for SQL also return it for a row that does not exist.
var errLate = errors.New("somebody else has had the lock since")

const reportsSchema = `
CREATE TABLE reports (id text PRIMARY KEY, text text NOT NULL, fence bigint NOT NULL DEFAULT 0);
INSERT INTO reports VALUES ('june', 'title')`

// readReport reads a row in order to change it. It also stores the fencing token, because an earlier holder could
// otherwise still write after this read, and that update would be lost.
func readReport(ctx context.Context, db *pgx.Conn, id string, fence uint64) (text string, err error) {
	row := db.QueryRow(ctx, "UPDATE reports SET fence = $2 WHERE id = $1 AND fence <= $2 RETURNING text", id, fence)
	err = row.Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		err = errLate
	}
	return text, err
}

// saveReport writes a row, unless a later holder has written it, or has read it with readReport.
func saveReport(ctx context.Context, db *pgx.Conn, id, text string, fence uint64) error {
	done, err := db.Exec(ctx, "UPDATE reports SET text = $2, fence = $3 WHERE id = $1 AND fence <= $3", id, text, fence)
	if err == nil && done.RowsAffected() == 0 {
		err = errLate
	}
	return err
}

// Both holders read a row, change the text and write it back. The stale one is refused although it writes first.
func Example_postgresRow() {
	db := connect(newDatabase(reportsSchema))
	defer func() { _ = db.Close(ctx) }()
	first, second := twoHolders("june")
	staleText, err := readReport(ctx, db, "june", first.Fence())
	if err != nil {
		log.Fatal(err)
	}
	text, err := readReport(ctx, db, "june", second.Fence())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("first:", saveReport(ctx, db, "june", staleText+", costs", first.Fence()))
	fmt.Println("second:", saveReport(ctx, db, "june", text+", sales", second.Fence()))
	// Output:
	// first: somebody else has had the lock since
	// second: <nil>
}

const jobsSchema = `
CREATE TABLE jobs (name text PRIMARY KEY, fence bigint NOT NULL DEFAULT 0);
CREATE TABLE balances (account text, amount int);
INSERT INTO jobs VALUES ('import')`

// inJob runs work in a transaction, unless a later holder of the job's lock has committed one. The row of the job
// stands for all that work reads and writes, in any table.
func inJob(ctx context.Context, db *pgx.Conn, job string, fence uint64, work func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		// A paused holder would keep the row locked, and block its successor. This timeout ends its session instead.
		// Choose about the lock's TTL, and more than work ever takes between two statements. It does not cover a
		// pause within a statement, such as COPY or a large result; transaction_timeout of PostgreSQL 17 does.
		if _, err := tx.Exec(ctx, "SET LOCAL idle_in_transaction_session_timeout = '10s'"); err != nil {
			return err
		}
		// The row stays locked until the transaction ends, so the work of two holders cannot overlap.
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

// setBalances returns the work of a job that replaces all balances.
func setBalances(amount int) func(pgx.Tx) error {
	return func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "DELETE FROM balances"); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "INSERT INTO balances SELECT 'account ' || n, $1 FROM generate_series(1, 1000) n", amount)
		return err
	}
}

func Example_postgresJob() {
	db := connect(newDatabase(jobsSchema))
	defer func() { _ = db.Close(ctx) }()
	first, second := twoHolders("import")
	fmt.Println("second:", inJob(ctx, db, "import", second.Fence(), setBalances(20)))
	fmt.Println("first:", inJob(ctx, db, "import", first.Fence(), setBalances(10)))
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
