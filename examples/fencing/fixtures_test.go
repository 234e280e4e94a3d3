package fencing

import (
	"crypto/rand"
	"log"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/jackc/pgx/v5"
)

func randomName() string { return "test" + strings.ToLower(rand.Text()) }

// connect opens a session in a database of the PostgreSQL server.
func connect(database string) *pgx.Conn {
	db, err := pgx.Connect(ctx, "postgres://test@"+postgresAddr+"/"+database)
	if err != nil {
		log.Fatal(err)
	}
	return db
}

// newDatabase creates a database with a schema, and returns its name.
func newDatabase(schema string) string {
	name := randomName()
	execute("postgres", "CREATE DATABASE "+name)
	execute(name, schema)
	return name
}

func execute(database, statements string) {
	db := connect(database)
	defer func() { _ = db.Close(ctx) }()
	if _, err := db.Exec(ctx, statements); err != nil {
		log.Fatal(err)
	}
}

// newBucket creates a bucket with an empty object at key.
func newBucket(key string) (store *s3.Client, bucket string) {
	store = s3.New(s3.Options{
		BaseEndpoint: aws.String("http://" + s3Addr), Region: "us-east-1", UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider("test", "secret", ""),
	})
	bucket = randomName()
	if _, err := store.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket}); err != nil {
		log.Fatal(err)
	}
	empty := &s3.PutObjectInput{Bucket: &bucket, Key: &key, IfNoneMatch: aws.String("*")}
	if _, err := store.PutObject(ctx, empty); err != nil {
		log.Fatal(err)
	}
	return store, bucket
}
