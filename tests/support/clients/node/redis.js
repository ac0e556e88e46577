// Applications on ioredis and node-redis. The first argument names the client. Each function imports its own
// library, because loading both would delay the start.

import { setTimeout as sleep } from "node:timers/promises";
import { PAUSE_MS, emit, limitLifetime, log, untilSuccess } from "./common.js";

/** @typedef {{ set(key: string, value: string): Promise<unknown> }} Client */

const [name, addresses, group, prefix] = process.argv.slice(2);
const sentinels = addresses.split(",").map((address) => {
    const [host, port] = address.split(":");
    return { host, port: Number(port) };
});

/** @type {Record<string, () => Promise<Client>>} */
const CLIENTS = {
    "redis-ioredis": () => openIoredis({}),
    "redis-ioredis-detector": () => openIoredis({ failoverDetector: true }),
    "redis-node-redis": openNodeRedis,
    "cluster-ioredis": openCluster,
};

limitLifetime();
const client = await untilSuccess(CLIENTS[name]);
for (let n = 0; ; n++) {
    await client.set(`${prefix}:${n}`, "1").then(() => emit({ n, at_ms: Date.now() }), log);
    await sleep(PAUSE_MS);
}

/**
 * @param {{ failoverDetector?: boolean }} options
 * @returns {Promise<Client>}
 */
async function openIoredis(options) {
    const { Redis } = await import("ioredis");
    return new Redis({ sentinels, name: group, ...options }).on("error", log);
}

/** @returns {Promise<Client>} */
async function openCluster() {
    const { Cluster } = await import("ioredis");
    return new Cluster([`redis://${addresses}`]).on("error", log);
}

/** @returns {Promise<Client>} */
async function openNodeRedis() {
    const { createSentinel } = await import("redis");
    const sentinel = createSentinel({ name: group, sentinelRootNodes: sentinels });
    sentinel.on("error", log);
    await sentinel.connect();
    return sentinel;
}
