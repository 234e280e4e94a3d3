package fencing

import (
	"database/sql"
	"fmt"
	"log"
	"path/filepath"

	_ "github.com/ncruces/go-sqlite3/driver" // for database/sql
)

func Example_sqlite() {
	db, err := sql.Open("sqlite3", "file:"+filepath.Join(dir, "reports.db"))
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	if _, err := db.Exec(`CREATE TABLE reports (id TEXT PRIMARY KEY, text TEXT, fence INTEGER NOT NULL DEFAULT 0);
		INSERT INTO reports (id) VALUES ('june')`); err != nil {
		log.Fatal(err)
	}
	// The text must not depend on a read; see readReport.
	save := func(text string, fence uint64) error {
		done, err := db.Exec("UPDATE reports SET text = ?1, fence = ?2 WHERE id = 'june' AND fence <= ?2", text, int64(fence))
		if err != nil {
			return err
		}
		if rows, err := done.RowsAffected(); err != nil || rows > 0 {
			return err
		}
		return errLate
	}
	first, second := twoHolders("june")
	fmt.Println("second:", save("all of it", second.Fence()))
	fmt.Println("first:", save("a half", first.Fence()))
	// Output:
	// second: <nil>
	// first: somebody else has had the lock since
}
