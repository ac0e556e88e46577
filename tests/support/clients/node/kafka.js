// An application on KafkaJS. The first argument, the name of the client, is always kafka-kafkajs.

import { setTimeout as sleep } from "node:timers/promises";
import { Kafka } from "kafkajs";
import { PAUSE_MS, emit, limitLifetime, log, untilSuccess } from "./common.js";

const [bootstrap, topic, groupId, prefix, perSecond] = process.argv.slice(3);
const kafka = new Kafka({
    brokers: bootstrap.split(","),
    // The default logger writes to stdout.
    logCreator: () => (entry) => log(JSON.stringify(entry.log)),
});

limitLifetime();
await Promise.all([produce(), consume()]);

async function produce() {
    const producer = kafka.producer();
    await untilSuccess(() => producer.connect());
    const start = performance.now();
    for (let n = 0; ; n++) {
        await sleep(Math.max(0, start + (n * 1000) / Number(perSecond) - performance.now()));
        const value = `${prefix}.${n}`;
        producer.send({ topic, acks: -1, messages: [{ key: value, value }] }).then(
            ([ack]) => emitRecord("producer_send_success", ack.partition, ack.baseOffset, value),
            (error) => {
                log(error);
                emit({ name: "producer_send_error", timestamp: Date.now(), value, message: String(error) });
            },
        );
    }
}

// KafkaJS restarts a consumer only after errors that it deems retriable. The loop does so after the others.
async function consume() {
    for (;;) {
        const consumer = kafka.consumer({ groupId });
        const stopped = new Promise((resolve) => {
            consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || resolve(undefined));
        });
        await untilSuccess(async () => {
            await consumer.connect();
            await consumer.subscribe({ topics: [topic], fromBeginning: true });
        });
        await consumer.run({
            eachMessage: async ({ partition, message }) =>
                emitRecord("record_data", partition, message.offset, String(message.value)),
        });
        await stopped;
        await sleep(PAUSE_MS);
    }
}

/**
 * @param {string} name
 * @param {number} partition
 * @param {string | undefined} offset
 * @param {string} value
 */
function emitRecord(name, partition, offset, value) {
    emit({ name, timestamp: Date.now(), partition, offset: Number(offset), value });
}
