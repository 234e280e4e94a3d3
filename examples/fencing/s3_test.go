package fencing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
)

// putObject replaces an object, unless a later holder has written it. The text must not depend on a read. The object
// must exist: create it empty with "If-None-Match: *", which overwrites nothing.
//
// The fencing token is in the object's metadata. With If-Match, the store rejects the write if the ETag has changed
// since that token was read. The ETag ignores the metadata, so the token is also the first line of the body, which
// readers must skip. Otherwise a later holder that writes the same text as before would go unnoticed.
func putObject(ctx context.Context, store *s3.Client, bucket, key string, text []byte, fence uint64) error {
	body := fmt.Appendf(nil, "%d\n%s", fence, text)
	for {
		head, err := store.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &bucket, Key: &key})
		if err != nil {
			return err
		}
		if written, _ := strconv.ParseUint(head.Metadata["fence"], 10, 64); written > fence {
			return errLate
		}
		_, err = store.PutObject(ctx, &s3.PutObjectInput{
			Bucket: &bucket, Key: &key, Body: bytes.NewReader(body), IfMatch: head.ETag,
			Metadata: map[string]string{"fence": strconv.FormatUint(fence, 10)},
		})
		if !isConflict(err) {
			return err
		}
		// Retry, because the other writer may have been an earlier holder.
	}
}

// isConflict reports whether a conditional write has failed because of an earlier or a concurrent one.
func isConflict(err error) bool {
	refused, ok := errors.AsType[smithy.APIError](err)
	return ok && (refused.ErrorCode() == "PreconditionFailed" || refused.ErrorCode() == "ConditionalRequestConflict")
}

func Example_s3() {
	const key = "june.txt"
	store, bucket := newBucket(key)
	first, second := twoHolders("june")
	fmt.Println("second:", putObject(ctx, store, bucket, key, []byte("all of it"), second.Fence()))
	fmt.Println("first:", putObject(ctx, store, bucket, key, []byte("a half"), first.Fence()))
	// Output:
	// second: <nil>
	// first: somebody else has had the lock since
}
