package redlock_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

func ExampleNew() {
	m, err := redlock.New(redlock.Config{
		Nodes: []redlock.Node{
			redlock.Addr("10.0.0.1", 6379),
			{Host: "10.0.0.2", Port: 6380, DB: 1, Username: "locker", Password: "secret", TLS: true},
			{Sentinels: []string{"10.0.0.3:26379", "10.0.0.4:26379"}, Master: "locks"},
		},
		TTL:       30 * time.Second,
		KeyPrefix: "lock:",
	})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

// This example reads the section "locks" from a loader such as viper or koanf.
func ExampleConfig_loader() {
	// Setup: v.AllSettings()["locks"] with viper, or k.Get("locks") with koanf.
	section := map[string]any{"nodes": []any{"redis://10.0.0.1"}, "key_prefix": "lock:", "margin": 2}

	data, err := json.Marshal(section)
	if err != nil {
		log.Fatal(err)
	}
	var cfg redlock.Config
	if err := json.Unmarshal(data, &cfg); err != nil {
		log.Fatal(err)
	}
	if cfg.Nodes == nil { // New would use localhost
		log.Fatal("no nodes are configured")
	}
	fmt.Println(cfg.KeyPrefix, cfg.Margin)
	// Output: lock: 2s
}

func ExampleConfig_UnmarshalJSON() {
	// Setup: the file's content.
	file := []byte(`{"nodes": ["redis://10.0.0.1", ["10.0.0.2", 6379]], "ttl": "30s"}`)

	var cfg redlock.Config
	if err := cfg.UnmarshalJSON(file); err != nil {
		log.Fatal(err) // the error names the setting, such as nodes[1].port
	}
	if cfg.Nodes == nil { // New would use localhost, so that each machine locked on its own
		log.Fatal("no nodes are configured")
	}
	m, err := redlock.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleParseNodes() {
	// Setup: the service's environment.
	_ = os.Setenv("REDLOCK_NODES", "redis://:secret@10.0.0.1,redis://10.0.0.2:6380/1,unix:///run/redis.sock")

	nodes, err := redlock.ParseNodes(os.Getenv("REDLOCK_NODES"))
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleParseNodes_mixed() {
	// Setup: the application's client.
	client := redis.NewClient(&redis.Options{Addr: "10.0.0.5:6379"})
	defer client.Close()

	nodes, err := redlock.ParseNodes([]any{
		[]any{"10.0.0.1", 6379},                     // tuple
		map[string]any{"host": "10.0.0.2", "db": 1}, // dict
		"rediss://locker:secret@10.0.0.3",           // URI, here with TLS
		"redis://s1:26379,s2:26379?master=locks",    // Sentinel
		client,                                      // existing go-redis client
	})
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes, TTL: 30 * time.Second, KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleParseNode() {
	node, err := redlock.ParseNode("rediss://locker:secret@10.0.0.1/2")
	fmt.Println(node, node.TLS, err) // printing a node never shows its password
	// Output: 10.0.0.1:6379/2 true <nil>
}

func ExampleAddr() {
	fmt.Println(redlock.Addr("10.0.0.1", 6379))
	// Output: 10.0.0.1:6379
}

func ExampleClient() {
	client := redis.NewClient(&redis.Options{Addr: "10.0.0.1:6379"}) // the manager never closes it
	m, err := redlock.New(redlock.Config{
		Nodes:     []redlock.Node{redlock.Client(client)},
		KeyPrefix: "lock:", // keeps the locks apart from your data
	})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleParseDuration() {
	for _, text := range []string{"0.5", "1h 30m", "2 days", "1 5s"} {
		fmt.Println(redlock.ParseDuration(text))
	}
	// Output:
	// 500ms <nil>
	// 1h30m0s <nil>
	// 48h0m0s <nil>
	// 0s redlock: duration: one of the numbers has no unit; write a duration such as 15s or 1m 5s
}
