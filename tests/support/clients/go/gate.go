package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

const roundPause = 50 * time.Millisecond

// runGate is an application on go-redis that survives no error.
func runGate(name, sendingGate, receivingGate string) {
	ctx := context.Background()
	for _, protocol := range []int{2, 3} {
		client := fmt.Sprintf("%s-%d", name, protocol)
		connect := func(gate string) *redis.Client {
			return redis.NewClient(&redis.Options{
				Addr: gate, Username: "app", Password: "secret", DB: 3, ClientName: client, Protocol: protocol,
				MaxRetries: -1, DialerRetries: 1,
			})
		}
		subscriber := connect(receivingGate).Subscribe(ctx, client+":channel")
		must(subscriber.Receive(ctx))
		go receive(ctx, subscriber, client)
		go pop(ctx, connect(receivingGate), client)
		go send(ctx, connect(sendingGate), client)
	}
	select {}
}

func send(ctx context.Context, server *redis.Client, client string) {
	counter := client + ":counter"
	script := must(server.ScriptLoad(ctx, "return redis.call('INCR', KEYS[1]) -- "+client).Result())
	n := 0
	for !exists("stop") {
		n++
		first := must(server.Incr(ctx, counter).Result())
		pipeline := server.Pipeline()
		second, read := pipeline.Incr(ctx, counter), pipeline.Get(ctx, counter)
		must(pipeline.Exec(ctx))
		transaction := server.TxPipeline()
		third := transaction.Incr(ctx, counter)
		transaction.RPush(ctx, client+":list", n)
		must(transaction.Exec(ctx))
		fourth := must(server.EvalSha(ctx, script, []string{counter}).Int64())
		must(server.Publish(ctx, client+":channel", n).Result())
		counts := []int64{first, second.Val(), must(read.Int64()), third.Val(), fourth}
		emit(map[string]any{"client": client, "event": "sent", "n": n, "counts": counts})
		time.Sleep(roundPause)
	}
	emit(map[string]any{"client": client, "event": "stopped", "n": n})
}

func pop(ctx context.Context, server *redis.Client, client string) {
	for {
		if popped, err := server.BLPop(ctx, 2*time.Second, client+":list").Result(); err != redis.Nil {
			emit(map[string]any{"client": client, "event": "popped", "n": must(strconv.Atoi(must(popped, err)[1]))})
		}
	}
}

func receive(ctx context.Context, subscriber *redis.PubSub, client string) {
	for {
		message := must(subscriber.ReceiveMessage(ctx))
		emit(map[string]any{"client": client, "event": "received", "n": must(strconv.Atoi(message.Payload))})
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
