package fencing

import (
	"fmt"
	"log"

	"github.com/redis/go-redis/v9"
)

// save writes a hash, unless a later holder has. Fences are whole numbers below 2^53,
// which Lua's numbers hold exactly. The text must not depend on a read; see readReport.
var save = redis.NewScript(`
if tonumber(redis.call('HGET', KEYS[1], 'fence') or 0) > tonumber(ARGV[2]) then
  return redis.error_reply('LATE somebody else has had the lock since')
end
return redis.call('HSET', KEYS[1], 'text', ARGV[1], 'fence', ARGV[2])`)

func Example_redis() {
	db := redis.NewClient(&redis.Options{Addr: redisAddr})
	defer func() { _ = db.Close() }()
	first, second := twoHolders("june")
	if err := save.Run(ctx, db, []string{"report:june"}, "all of it", second.Fence()).Err(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("first:", save.Run(ctx, db, []string{"report:june"}, "a half", first.Fence()).Err())
	fmt.Println(db.HGet(ctx, "report:june", "text").Val())
	// Output:
	// first: LATE somebody else has had the lock since
	// all of it
}
