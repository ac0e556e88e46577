import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.redisson.Redisson;
import org.redisson.config.Config;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.MultiDbClient;
import redis.clients.jedis.MultiDbConfig;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.mcf.HealthCheckStrategy;
import redis.clients.jedis.mcf.InitializationPolicy;
import redis.clients.jedis.mcf.PingStrategy;

/**
 * Applications on Jedis, Lettuce and Redisson. The first argument names the client. ../README.md has the other
 * arguments and the output.
 */
public final class RedisClients {
    private static final long LIFETIME_MINUTES = 10;
    private static final long PAUSE_MS = 5;

    public static void main(String[] args) throws InterruptedException {
        CompletableFuture.delayedExecutor(LIFETIME_MINUTES, TimeUnit.MINUTES).execute(() -> System.exit(0));
        var addresses = Arrays.stream(args[1].split(",")).map(HostAndPort::from).toList();
        var write = connect(opener(args[0], addresses, args[2]));
        for (long n = 0; ; n++) {
            try {
                write.accept(args[3] + ":" + n);
                System.out.println("{\"n\":" + n + ",\"at_ms\":" + System.currentTimeMillis() + "}");
            } catch (RuntimeException error) {
                System.err.println(error);
            }
            Thread.sleep(PAUSE_MS);
        }
    }

    private static Supplier<Consumer<String>> opener(String name, List<HostAndPort> addresses, String group) {
        return switch (name) {
            case "redis-jedis" -> () -> openJedis(addresses, group);
            case "redis-jedis-pool" -> () -> openJedisPool(addresses, group);
            case "redis-lettuce" -> {
                var client = RedisClient.create();
                yield () -> writer(client.connect(uri(addresses, group)));
            }
            case "redis-lettuce-replica" -> {
                var client = RedisClient.create();
                yield () -> writer(MasterReplica.connect(client, StringCodec.UTF8, uri(addresses, group)));
            }
            case "redis-redisson" -> () -> openRedisson(addresses, group);
            case "geo-jedis" -> () -> openGeoJedis(addresses);
            case "cluster-jedis" -> () -> {
                var client = redis.clients.jedis.RedisClusterClient.create(addresses.get(0));
                return key -> client.set(key, "1");
            };
            case "cluster-lettuce" -> () -> {
                var commands = RedisClusterClient.create("redis://" + addresses.get(0)).connect().sync();
                return key -> commands.set(key, "1");
            };
            default -> throw new IllegalArgumentException("there is no client " + name);
        };
    }

    private static Consumer<String> connect(Supplier<Consumer<String>> opener) throws InterruptedException {
        while (true) {
            try {
                return opener.get();
            } catch (RuntimeException error) {
                System.err.println(error);
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    private static Consumer<String> openJedis(List<HostAndPort> sentinels, String group) {
        var client = RedisSentinelClient.builder().masterName(group).sentinels(new LinkedHashSet<>(sentinels)).build();
        return key -> client.set(key, "1");
    }

    // Jedis deprecates the pool, but many applications still use it.
    @SuppressWarnings("deprecation")
    private static Consumer<String> openJedisPool(List<HostAndPort> sentinels, String group) {
        var addresses = new LinkedHashSet<>(sentinels.stream().map(HostAndPort::toString).toList());
        var pool = new redis.clients.jedis.JedisSentinelPool(group, addresses);
        return key -> {
            try (var jedis = pool.getResource()) {
                jedis.set(key, "1");
            }
        };
    }

    private static RedisURI uri(List<HostAndPort> sentinels, String group) {
        var uri = RedisURI.builder().withSentinelMasterId(group);
        sentinels.forEach(sentinel -> uri.withSentinel(sentinel.getHost(), sentinel.getPort()));
        return uri.build();
    }

    private static Consumer<String> writer(StatefulRedisConnection<String, String> connection) {
        return key -> connection.sync().set(key, "1");
    }

    private static Consumer<String> openRedisson(List<HostAndPort> sentinels, String group) {
        var config = new Config();
        var servers = config.useSentinelServers().setMasterName(group);
        sentinels.forEach(sentinel -> servers.addSentinelAddress("redis://" + sentinel));
        var client = Redisson.create(config);
        return key -> client.getBucket(key, org.redisson.client.codec.StringCodec.INSTANCE).set("1");
    }

    private static Consumer<String> openGeoJedis(List<HostAndPort> gates) {
        var config = MultiDbConfig.builder()
                // By default the client does not start while most sites are down.
                .initializationPolicy(InitializationPolicy.BuiltIn.ONE_AVAILABLE)
                // During a failover all gates can fail. By default the client then shuns its gate for 60 s.
                .gracePeriod(500)
                // A gate that becomes healthy again does not draw the client away from a dead one. Only failed
                // commands do, by default 1000 in 2 s.
                .failureDetector(MultiDbConfig.CircuitBreakerConfig.builder().minNumOfFailures(2).build())
                // A failover closes a connection with a write in flight. The default waits 500 ms before it tries again.
                .commandRetry(MultiDbConfig.RetryConfig.builder().waitDuration(50).build());
        // The client uses no gate that failed its last health check. The default is three probes every 5 s.
        var check = HealthCheckStrategy.Config.builder().interval(500).numProbes(1).build();
        for (int rank = 0; rank < gates.size(); rank++) {
            config.database(MultiDbConfig.DatabaseConfig
                    .builder(gates.get(rank), DefaultJedisClientConfig.builder().build())
                    .weight(1f / (rank + 1))
                    .healthCheckStrategySupplier((gate, settings) -> new PingStrategy(gate, settings, check))
                    .build());
        }
        var client = MultiDbClient.builder().multiDbConfig(config.build()).build();
        return key -> client.set(key, "1");
    }
}
