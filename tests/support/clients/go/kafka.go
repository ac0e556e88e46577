package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// An opener starts to consume, and returns a function that sends a value without waiting for the ack.
type opener func(bootstrap []string, topic, group string) (func(value string), error)

func runKafka(open opener, args []string) {
	bootstrap, topic, group, prefix := strings.Split(args[0], ","), args[1], args[2], args[3]
	perSecond, err := strconv.Atoi(args[4])
	if err != nil {
		log.Fatal(err)
	}
	send, err := open(bootstrap, topic, group)
	for err != nil {
		logAndPause(err)
		send, err = open(bootstrap, topic, group)
	}
	start := time.Now()
	for n := 0; ; n++ {
		time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / time.Duration(perSecond))))
		send(fmt.Sprintf("%s.%d", prefix, n))
	}
}

func openFranz(bootstrap []string, topic, group string) (func(string), error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap...),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(topic),
	)
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			fetches := client.PollFetches(context.Background())
			fetches.EachError(func(_ string, _ int32, err error) { logAndPause(err) })
			fetches.EachRecord(func(r *kgo.Record) {
				emitRecord("record_data", r.Partition, r.Offset, string(r.Value))
			})
		}
	}()
	return func(value string) {
		record := &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}
		client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
			if err != nil {
				emitGivenUp(value, err)
			} else {
				emitRecord("producer_send_success", r.Partition, r.Offset, value)
			}
		})
	}, nil
}

func openSarama(bootstrap []string, topic, group string) (func(string), error) {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Return.Errors = true
	producer, err := sarama.NewAsyncProducer(bootstrap, config)
	if err != nil {
		return nil, err
	}
	consumer, err := sarama.NewConsumerGroup(bootstrap, group, config)
	if err != nil {
		producer.AsyncClose()
		return nil, err
	}
	go func() {
		// Consume returns at each rebalance.
		for {
			if err := consumer.Consume(context.Background(), []string{topic}, saramaHandler{}); err != nil {
				logAndPause(err)
			}
		}
	}()
	go func() {
		for {
			select {
			case m := <-producer.Successes():
				emitRecord("producer_send_success", m.Partition, m.Offset, m.Metadata.(string))
			case failure := <-producer.Errors():
				emitGivenUp(failure.Msg.Metadata.(string), failure.Err)
			case err := <-consumer.Errors():
				log.Print(err)
			}
		}
	}()
	return func(value string) {
		encoded := sarama.StringEncoder(value)
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Key: encoded, Value: encoded, Metadata: value}
	}, nil
}

type saramaHandler struct{}

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case m, open := <-claim.Messages():
			if !open {
				return nil
			}
			emitRecord("record_data", m.Partition, m.Offset, string(m.Value))
			session.MarkMessage(m, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func emitRecord(name string, partition int32, offset int64, value string) {
	emit(map[string]any{
		"name": name, "timestamp": time.Now().UnixMilli(), "partition": partition, "offset": offset, "value": value,
	})
}

func emitGivenUp(value string, err error) {
	log.Printf("%s: %v", value, err)
	emit(map[string]any{
		"name": "producer_send_error", "timestamp": time.Now().UnixMilli(), "value": value, "message": err.Error(),
	})
}
