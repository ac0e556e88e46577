package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func runRedis(open func(*redis.FailoverOptions) redis.Cmdable, args []string) {
	sentinels, group, prefix := strings.Split(args[0], ","), args[1], args[2]
	client := open(&redis.FailoverOptions{MasterName: group, SentinelAddrs: sentinels})
	for n := 0; ; n++ {
		if err := client.Set(context.Background(), fmt.Sprintf("%s:%d", prefix, n), "1", 0).Err(); err != nil {
			log.Print(err)
		} else {
			emit(map[string]any{"n": n, "at_ms": time.Now().UnixMilli()})
		}
		time.Sleep(pause)
	}
}

func openFailover(options *redis.FailoverOptions) redis.Cmdable {
	return redis.NewFailoverClient(options)
}

func openCluster(options *redis.FailoverOptions) redis.Cmdable {
	return redis.NewFailoverClusterClient(options)
}
