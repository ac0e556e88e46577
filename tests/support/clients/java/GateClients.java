import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.protocol.ProtocolVersion;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.RedisProtocol;

/**
 * Applications on Jedis and Lettuce that survive no error. The first argument names the library. ../README.md says
 * what they send and print.
 */
public final class GateClients {
    private static final long LIFETIME_MINUTES = 10;
    private static final long ROUND_PAUSE_MS = 50;
    // The default of Jedis, 2 s, is too short for a machine that runs many tests.
    private static final int JEDIS_TIMEOUT_MS = 5000;

    /** Sends a round, and returns the values of the counter. */
    private interface Round {
        List<Object> send(String n) throws Exception;
    }

    private final String client;
    private final int protocol;
    private final String counter;
    private final String list;
    private final String channel;
    private final String source;

    private GateClients(String name, int protocol) {
        this.protocol = protocol;
        client = name + "-" + protocol;
        counter = client + ":counter";
        list = client + ":list";
        channel = client + ":channel";
        source = "return redis.call('INCR', KEYS[1]) -- " + client;
    }

    public static void main(String[] args) {
        CompletableFuture.delayedExecutor(LIFETIME_MINUTES, TimeUnit.MINUTES).execute(() -> System.exit(0));
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        for (int protocol : List.of(2, 3)) {
            var application = new GateClients(args[0], protocol);
            switch (args[0]) {
                case "gate-jedis" -> application.startJedis(args[1], args[2]);
                case "gate-lettuce" -> application.startLettuce(args[1], args[2]);
                default -> throw new IllegalArgumentException("there is no client " + args[0]);
            }
        }
    }

    private void startJedis(String sendingGate, String receivingGate) {
        var config = DefaultJedisClientConfig.builder().user("app").password("secret").database(3).clientName(client)
                .protocol(protocol == 2 ? RedisProtocol.RESP2 : RedisProtocol.RESP3)
                .timeoutMillis(JEDIS_TIMEOUT_MS).build();
        var subscribed = new CompletableFuture<Void>();
        var listener = new JedisPubSub() {
            @Override
            public void onSubscribe(String from, int channels) {
                subscribed.complete(null);
            }

            @Override
            public void onMessage(String from, String n) {
                emit("received", n);
            }
        };
        new Thread(() -> new Jedis(HostAndPort.from(receivingGate), config).subscribe(listener, channel)).start();
        subscribed.join();
        var popper = new Jedis(HostAndPort.from(receivingGate), config);
        startPops(() -> {
            var popped = popper.blpop(2, list);
            return popped == null ? null : popped.get(1);
        });
        var sender = new Jedis(HostAndPort.from(sendingGate), config);
        var script = sender.scriptLoad(source);
        startRounds(n -> {
            var first = sender.incr(counter);
            var pipeline = sender.pipelined();
            var second = pipeline.incr(counter);
            var read = pipeline.get(counter);
            pipeline.sync();
            var transaction = sender.multi();
            transaction.incr(counter);
            transaction.rpush(list, n);
            var third = transaction.exec().get(0);
            var fourth = sender.evalsha(script, 1, counter);
            sender.publish(channel, n);
            return List.of(first, second.get(), read.get(), third, fourth);
        });
    }

    private void startLettuce(String sendingGate, String receivingGate) {
        var lettuce = RedisClient.create();
        lettuce.setOptions(ClientOptions.builder().autoReconnect(false)
                .protocolVersion(protocol == 2 ? ProtocolVersion.RESP2 : ProtocolVersion.RESP3).build());
        var subscriber = lettuce.connectPubSub(uri(receivingGate));
        subscriber.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String from, String n) {
                emit("received", n);
            }
        });
        subscriber.sync().subscribe(channel);
        var popper = lettuce.connect(uri(receivingGate)).sync();
        startPops(() -> {
            var popped = popper.blpop(2, list);
            return popped == null ? null : popped.getValue();
        });
        var connection = lettuce.connect(uri(sendingGate));
        var sender = connection.sync();
        var script = sender.scriptLoad(source);
        startRounds(n -> {
            var first = sender.incr(counter);
            var second = connection.async().incr(counter);
            var read = connection.async().get(counter).get();
            sender.multi();
            sender.incr(counter);
            sender.rpush(list, n);
            Object third = sender.exec().get(0);
            Object fourth = sender.evalsha(script, ScriptOutputType.INTEGER, counter);
            sender.publish(channel, n);
            return List.of(first, second.get(), read, third, fourth);
        });
    }

    private RedisURI uri(String gate) {
        return RedisURI.create("redis://app:secret@" + gate + "/3?clientName=" + client);
    }

    private void startRounds(Round round) {
        start(() -> {
            long n = 0;
            while (!Files.exists(Path.of("stop"))) {
                n++;
                emit("sent", n + ",\"counts\":" + round.send(Long.toString(n)));
                Thread.sleep(ROUND_PAUSE_MS);
            }
            emit("stopped", Long.toString(n));
            return null;
        });
    }

    /** A pop returns null when its time is over. */
    private void startPops(Callable<String> pop) {
        start(() -> {
            while (true) {
                var n = pop.call();
                if (n != null) {
                    emit("popped", n);
                }
            }
        });
    }

    private static void start(Callable<Void> task) {
        new Thread(() -> {
            try {
                task.call();
            } catch (Exception error) {
                error.printStackTrace();
            }
        }).start();
    }

    private void emit(String event, String rest) {
        System.out.println("{\"client\":\"" + client + "\",\"event\":\"" + event + "\",\"n\":" + rest + "}");
    }
}
