package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/valkey-io/valkey-go"
)

// A setter writes one key.
type setter func(key string) error

func runRedis(open func(sentinels []string, group string) setter, args []string) {
	set, prefix := open(strings.Split(args[0], ","), args[1]), args[2]
	for n := 0; ; n++ {
		if err := set(fmt.Sprintf("%s:%d", prefix, n)); err != nil {
			log.Print(err)
		} else {
			emit(map[string]any{"n": n, "at_ms": time.Now().UnixMilli()})
		}
		time.Sleep(pause)
	}
}

func openFailover(sentinels []string, group string) setter {
	return setterOf(redis.NewFailoverClient(&redis.FailoverOptions{MasterName: group, SentinelAddrs: sentinels}))
}

func openCluster(sentinels []string, group string) setter {
	return setterOf(redis.NewFailoverClusterClient(&redis.FailoverOptions{MasterName: group, SentinelAddrs: sentinels}))
}

func openShards(gates []string, _ string) setter {
	return setterOf(redis.NewClusterClient(&redis.ClusterOptions{Addrs: gates}))
}

func setterOf(client redis.Cmdable) setter {
	return func(key string) error { return client.Set(context.Background(), key, "1", 0).Err() }
}

func openValkey(sentinels []string, group string) setter {
	client, err := valkey.NewClient(valkey.ClientOption{
		InitAddress: sentinels,
		Sentinel:    valkey.SentinelOption{MasterSet: group},
	})
	if err != nil {
		log.Fatal(err)
	}
	return func(key string) error {
		return client.Do(context.Background(), client.B().Set().Key(key).Value("1").Build()).Error()
	}
}
