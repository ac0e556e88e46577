// What the Kafka and Redis clients share. ../README.md has their arguments and their output.

import { setTimeout as sleep } from "node:timers/promises";

const LIFETIME_MS = 600_000;
export const PAUSE_MS = 5;

export function limitLifetime() {
    setTimeout(() => process.exit(0), LIFETIME_MS);
}

/** @param {object} line */
export function emit(line) {
    process.stdout.write(`${JSON.stringify(line)}\n`);
}

/** @param {unknown} error */
export function log(error) {
    console.error(String(error));
}

/**
 * @template T
 * @param {() => Promise<T>} attempt
 * @returns {Promise<T>}
 */
export async function untilSuccess(attempt) {
    for (;;) {
        try {
            return await attempt();
        } catch (error) {
            log(error);
            await sleep(PAUSE_MS);
        }
    }
}
