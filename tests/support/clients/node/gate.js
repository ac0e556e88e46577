// Applications on ioredis and BullMQ that survive no error. The first argument names the library. ../README.md
// says what they send and print.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { emit, limitLifetime, log } from "./common.js";

const ROUND_PAUSE_MS = 50;
const [name, sendingGate, receivingGate] = process.argv.slice(2);

limitLifetime();
await (name === "gate-bullmq" ? runBullmq() : Promise.all([runIoredis(2), runIoredis(3)]));

/** @param {2 | 3} protocol */
async function runIoredis(protocol) {
    const client = `${name}-${protocol}`;
    const [counter, list, channel] = ["counter", "list", "channel"].map((key) => `${client}:${key}`);
    const [sender, popper, subscriber] = [sendingGate, receivingGate, receivingGate].map((gate) =>
        new Redis({ ...options(gate), protocol, connectionName: client }).on("error", log),
    );
    subscriber.on("message", (_, n) => emit({ client, event: "received", n: Number(n) }));
    await subscriber.subscribe(channel);
    const script = String(await sender.script("LOAD", `return redis.call('INCR', KEYS[1]) -- ${client}`));
    void rounds(client, async (n) => {
        const counts = [
            await sender.incr(counter),
            ...replies(await sender.pipeline().incr(counter).get(counter).exec()),
            replies(await sender.multi().incr(counter).rpush(list, n).exec())[0],
            await sender.evalsha(script, 1, counter),
        ];
        await sender.publish(channel, String(n));
        emit({ client, event: "sent", n, counts: counts.map(Number) });
    });
    for (;;) {
        const popped = await popper.blpop(list, 2);
        if (popped) emit({ client, event: "popped", n: Number(popped[1]) });
    }
}

async function runBullmq() {
    const { Queue, QueueEvents, Worker } = await import("bullmq");
    const client = name;
    const queue = new Queue(name, { connection: options(sendingGate) }).on("error", log);
    const events = new QueueEvents(name, { connection: options(sendingGate), lastEventId: "0" }).on("error", log);
    events.on("completed", ({ returnvalue }) => emit({ client, event: "received", n: Number(returnvalue) }));
    /** @param {{ data: number }} job */
    const work = async ({ data: n }) => {
        emit({ client, event: "popped", n });
        return n;
    };
    new Worker(name, work, { connection: options(receivingGate), maxStalledCount: 0 }).on("error", log);
    await rounds(client, async (n) => {
        await queue.add("work", n);
        emit({ client, event: "sent", n });
    });
}

/** @param {string} gate */
function options(gate) {
    const [host, port] = gate.split(":");
    return {
        host,
        port: Number(port),
        username: "app",
        password: "secret",
        db: 3,
        retryStrategy: () => null,
        autoResubscribe: false,
        autoResendUnfulfilledCommands: false,
    };
}

/**
 * @param {string} client
 * @param {(n: number) => Promise<void>} send
 */
async function rounds(client, send) {
    let n = 0;
    while (!existsSync("stop")) {
        await send(++n);
        await sleep(ROUND_PAUSE_MS);
    }
    emit({ client, event: "stopped", n });
}

/** @param {[Error | null, unknown][] | null} results */
function replies(results) {
    if (!results) throw new Error("the transaction was aborted");
    return results.map(([error, reply]) => {
        if (error) throw error;
        return reply;
    });
}
