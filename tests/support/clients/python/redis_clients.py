"""Applications on redis-py. The first argument names the client."""

import asyncio
import itertools
import sys
import time
from collections.abc import Callable

import redis
import redis.asyncio
from redis.multidb.client import MultiDBClient
from redis.multidb.config import DatabaseConfig, InitialHealthCheck, MultiDbConfig

from common import PAUSE_S, emit, errors_logged, limit_lifetime, now_ms

Addresses = list[tuple[str, int]]
Write = Callable[[str], object]


def main(name: str, address_list: str, group: str, prefix: str) -> None:
    limit_lifetime()
    addresses = [(host, int(port)) for host, port in (a.rsplit(":", 1) for a in address_list.split(","))]
    write = CLIENTS[name](addresses, group)
    for n in itertools.count():
        with errors_logged():
            write(f"{prefix}:{n}")
            emit(n=n, at_ms=now_ms())
        time.sleep(PAUSE_S)


def open_sync(sentinels: Addresses, group: str) -> Write:
    client = redis.Sentinel(sentinels).master_for(group)
    return lambda key: client.set(key, 1)


def open_asyncio(sentinels: Addresses, group: str) -> Write:
    runner = asyncio.Runner()
    client = redis.asyncio.Sentinel(sentinels).master_for(group)

    async def write(key: str) -> None:
        await client.set(key, 1)

    return lambda key: runner.run(write(key))


def open_geo(gates: Addresses, _group: str) -> Write:
    config = MultiDbConfig(
        databases_config=[
            DatabaseConfig(weight=1 / rank, client_kwargs={"host": host, "port": port})
            for rank, (host, port) in enumerate(gates, start=1)
        ],
        # By default the client does not start while one site is down.
        initial_health_check_policy=InitialHealthCheck.ONE_AVAILABLE,
        # Only the health check moves a client with little traffic. During a failover all gates can fail it,
        # and the client then uses none until the next check. The default is three probes every 5 s.
        health_check_interval=0.5,
        health_check_probes=1,
        health_check_timeout=1,
    )
    client = MultiDBClient(config)
    # The annotations of redis-py do not count MultiDBClient among the synchronous clients.
    return lambda key: client.set(key, 1)  # type: ignore[misc]


def open_cluster(gates: Addresses, _group: str) -> Write:
    client = redis.RedisCluster(*gates[0])
    return lambda key: client.set(key, 1)


CLIENTS: dict[str, Callable[[Addresses, str], Write]] = {
    "redis-py": open_sync,
    "redis-py-asyncio": open_asyncio,
    "geo-redis-py": open_geo,
    "cluster-redis-py": open_cluster,
}

if __name__ == "__main__":
    main(*sys.argv[1:])
