package fencing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
)

// putObject replaces an object that no later holder has written. The fencing token is in the
// object's metadata. With If-Match, the store rejects the write if the object has changed
// since its token was read.
func putObject(ctx context.Context, store *s3.Client, bucket, key string, text []byte, fence uint64) error {
	head, err := store.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return err
	}
	if written, _ := strconv.ParseUint(head.Metadata["fence"], 10, 64); written > fence {
		return errLate
	}
	_, err = store.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &bucket, Key: &key, Body: bytes.NewReader(text), IfMatch: head.ETag,
		Metadata: map[string]string{"fence": strconv.FormatUint(fence, 10)},
	})
	var refused smithy.APIError
	if errors.As(err, &refused) && refused.ErrorCode() == "PreconditionFailed" {
		return putObject(ctx, store, bucket, key, text, fence) // retry: the writer may have been an earlier holder
	}
	return err
}

func Example_s3() {
	store := s3.New(s3.Options{
		BaseEndpoint: aws.String("http://" + s3Addr), Region: "us-east-1", UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider("test", "secret", ""),
	})
	bucket, key := "reports", "june.txt"
	if _, err := store.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket}); err != nil {
		log.Fatal(err)
	}
	empty := &s3.PutObjectInput{Bucket: &bucket, Key: &key, IfNoneMatch: aws.String("*")}
	if _, err := store.PutObject(ctx, empty); err != nil {
		log.Fatal(err)
	}
	first, second := twoHolders("june")
	fmt.Println("second:", putObject(ctx, store, bucket, key, []byte("all of it"), second.Fence()))
	fmt.Println("first:", putObject(ctx, store, bucket, key, []byte("a half"), first.Fence()))
	// Output:
	// second: <nil>
	// first: somebody else has had the lock since
}
