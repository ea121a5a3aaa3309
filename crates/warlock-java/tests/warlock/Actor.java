package warlock;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The actor of the Java client: see crates/warlock-python/tests/actors.py. */
final class Actor {
    private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

    private final Warlock client;
    private final String name;
    private LockRequest request;
    private FutureTask<Lock> waiter;
    private Lock lock;
    private CompletableFuture<String> loss;

    private Actor(Map<String, String> settings) throws InterruptedException {
        Function<String, Duration> seconds =
                key -> Duration.ofMillis((long) (1000 * Double.parseDouble(settings.get(key))));
        client = Warlock.builder(settings.get("addresses").split(","))
                .credentials(Path.of(settings.get("credentials")))
                .discover(Boolean.parseBoolean(settings.get("discover")))
                .ttl(seconds.apply("ttl")).timeout(seconds.apply("timeout")).connect();
        name = settings.get("name");
        request = client.lock(name);
        if (!settings.get("max_hold").equals("null")) {
            request = request.maxHold(seconds.apply("max_hold"));
        }
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Map<String, String> settings = new HashMap<>();
        Matcher pair = Pattern.compile("\"(\\w+)\": (?:\"(.*?)\"|([^,}]+))").matcher(arguments[0]);
        while (pair.find()) {
            settings.put(pair.group(1), pair.group(pair.group(2) == null ? 3 : 2));
        }
        Thread.setDefaultUncaughtExceptionHandler((it, error) -> System.out.println(error));
        Actor actor = new Actor(settings);
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            try {
                System.out.println(actor.act(line));
            } catch (ExecutionException error) {
                System.out.println(describe(error.getCause()));
            } catch (RuntimeException error) {
                System.out.println(describe(error));
            }
        }
        actor.client.close();
    }

    private Object act(String line) throws ExecutionException, InterruptedException {
        switch (line) {
            case "request" -> {
                waiter = new FutureTask<>(request::await);
                Signal.startDaemon("waiter", waiter);
            }
            case "token" -> {
                return hold(waiter.get()).token();
            }
            case "held" -> {
                // A lock that has ended must also give its signal.
                return lock.isHeld() || loss.handle((reason, error) -> false).get();
            }
            case "count", "read" -> {
                return lock.execute(line.equals("count") ? "INCR" : "GET", name);
            }
            case "add" -> {
                return request.section(FOREVER, section -> {
                    long count = section.read("GET", name).toLong() + 1;
                    section.write("INCR", name);
                    return count;
                });
            }
            case "misuse" -> lock.execute("LOCK.CHECK", name, 1);
            case "release" -> lock.close();
            case "close" -> client.close();
            case "drop" -> client.idleMax = 500;
            case "fail" -> {
                try {
                    return request.call(FOREVER, it -> {
                        throw new IOException(hold(it).owner());
                    });
                } catch (IOException expected) {
                    return loss.getNow(null) == null ? "the signal is not set" : "ok";
                }
            }
            case "block", "idle" -> { }
            default -> throw new IllegalArgumentException("there is no such action");
        }
        return "ok";
    }

    private Lock hold(Lock granted) {
        lock = granted;
        loss = granted.lost().toCompletableFuture();
        return granted;
    }

    private static String describe(Throwable error) {
        if (error instanceof LockLostException || error.toString().contains("client is closed")) {
            return "lost";
        } else if (error instanceof ServerException it && it.isDenied()) {
            return "denied";
        }
        return error instanceof OutcomeUnknownException ? "unknown" : error.toString();
    }
}
