package fencing

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/jackc/pgx/v5"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// In these tests, one holder acts between the steps of another. A holder is named for its fencing token.

// Between its successor's read and write, a stale holder can neither write nor read.
func TestReadReport_StaleHolder(t *testing.T) {
	db := connect(newDatabase(reportsSchema))
	defer db.Close(ctx)
	require.NoError(t, saveReport(ctx, db, "june", "in time", 1))
	text, err := readReport(ctx, db, "june", 2)
	require.NoError(t, err)

	require.ErrorIs(t, saveReport(ctx, db, "june", "too late", 1), errLate)
	_, err = readReport(ctx, db, "june", 1)
	require.ErrorIs(t, err, errLate)

	require.NoError(t, saveReport(ctx, db, "june", text+", and more", 2))
	require.ErrorIs(t, saveReport(ctx, db, "june", "too late", 1), errLate)
	text, err = readReport(ctx, db, "june", 2)
	require.NoError(t, err)
	require.Equal(t, "the text", text, "in time, and more")
}

// A holder that is paused before its commit does not block its successor for good, and then cannot commit.
func TestInJob_PausedHolder(t *testing.T) {
	database := newDatabase(jobsSchema)
	paused, successor := connect(database), connect(database)
	defer paused.Close(ctx)
	defer successor.Close(ctx)
	err := inJob(ctx, paused, "import", 1, func(tx pgx.Tx) error {
		require.NoError(t, setBalances(10)(tx))
		limited, cancel := context.WithTimeout(ctx, require.Deadline)
		defer cancel()
		require.NoError(t, inJob(limited, successor, "import", 2, setBalances(20)))
		return nil
	})
	if err == nil {
		t.Error("the paused holder has committed")
	}
	var sum int
	require.NoError(t, successor.QueryRow(ctx, "SELECT sum(amount) FROM balances").Scan(&sum))
	require.Equal(t, "the sum of the balances", sum, 20*1000)
}

// A holder that is paused after HeadObject is refused, even if its successor has written the same text as before.
func TestPutObject_PausedHolder(t *testing.T) {
	store, bucket := newBucket("key")
	require.NoError(t, putObject(ctx, store, bucket, "key", []byte("same"), 1))
	paused := onFirstPut(store, func(r *http.Request) (*http.Response, error) {
		require.NoError(t, putObject(ctx, store, bucket, "key", []byte("same"), 3))
		return http.DefaultClient.Do(r)
	})
	require.ErrorIs(t, putObject(ctx, paused, bucket, "key", []byte("stale"), 2), errLate)
	requireObject(t, store, bucket, "3", "same")
}

// A holder retries if a stale one writes between its steps, or at the same time.
func TestPutObject_Retry(t *testing.T) {
	for name, reply := range map[string]smithyhttp.ClientDoFunc{"between": http.DefaultClient.Do, "concurrent": conflict} {
		t.Run(name, func(t *testing.T) {
			store, bucket := newBucket("key")
			overtaken := onFirstPut(store, func(r *http.Request) (*http.Response, error) {
				require.NoError(t, putObject(ctx, store, bucket, "key", []byte("stale"), 1))
				return reply(r)
			})
			require.NoError(t, putObject(ctx, overtaken, bucket, "key", []byte("new"), 2))
			requireObject(t, store, bucket, "2", "new")
		})
	}
}

// conflict returns the reply of S3 to a conditional write during another one.
func conflict(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	http.Error(w, "<Error><Code>ConditionalRequestConflict</Code></Error>", http.StatusConflict)
	return w.Result(), nil
}

// onFirstPut returns a copy of store that passes its first PUT request to send.
func onFirstPut(store *s3.Client, send smithyhttp.ClientDoFunc) *s3.Client {
	options := store.Options()
	sent := false
	options.HTTPClient = smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
		if r.Method != http.MethodPut || sent {
			return http.DefaultClient.Do(r)
		}
		sent = true
		return send(r)
	})
	return s3.New(options)
}

func requireObject(t *testing.T, store *s3.Client, bucket, fence, text string) {
	t.Helper()
	object, err := store.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: new("key")})
	require.NoError(t, err)
	defer object.Body.Close()
	body, err := io.ReadAll(object.Body)
	require.NoError(t, err)
	require.Equal(t, "the token in the metadata", object.Metadata["fence"], fence)
	require.Equal(t, "the body", string(body), fence+"\n"+text)
}
