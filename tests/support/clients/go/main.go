// Applications on the Go clients of Kafka and Redis, for the tests. ../README.md has their arguments and
// their output.
package main

import (
	"encoding/json"
	"log"
	"os"
	"time"
)

const (
	lifetime = 10 * time.Minute
	pause    = 5 * time.Millisecond
)

func main() {
	time.AfterFunc(lifetime, func() { os.Exit(0) })
	switch name, args := os.Args[1], os.Args[2:]; name {
	case "kafka-franz-go":
		runKafka(openFranz, args)
	case "kafka-sarama":
		runKafka(openSarama, args)
	case "redis-go-failover":
		runRedis(openFailover, args)
	case "redis-go-cluster":
		runRedis(openCluster, args)
	case "redis-valkey-go":
		runRedis(openValkey, args)
	case "cluster-go-redis":
		runRedis(openShards, args)
	case "gate-go-redis":
		runGate(name, args[0], args[1])
	default:
		log.Fatalf("there is no client %s", name)
	}
}

// emit prints a line in one write, so that the lines of two goroutines do not mix.
func emit(line map[string]any) {
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func logAndPause(err error) {
	log.Print(err)
	time.Sleep(pause)
}
