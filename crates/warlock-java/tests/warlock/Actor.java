package warlock;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The actor of the Java client: see crates/warlock-python/tests/actors.py. */
final class Actor {
    private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

    /** A setting that is null is absent. */
    private final Map<String, String> settings;
    private final Queue<String> events = new ConcurrentLinkedQueue<>();
    private final Warlock client;
    private final String name;
    private LockRequest request;
    private FutureTask<Lock> waiter;
    private Lock lock;
    private CompletableFuture<String> loss;

    private Actor(Map<String, String> settings) throws InterruptedException {
        this.settings = settings;
        client = connect(settings.get("credentials"));
        name = settings.get("name");
        request = client.lock(name);
        if (settings.containsKey("max_hold")) {
            request = request.maxHold(seconds(settings.get("max_hold")));
        }
        if (settings.containsKey("permits")) {
            request = request.permits(Integer.parseInt(settings.get("permits")));
        }
        if (Boolean.parseBoolean(settings.get("shared"))) {
            request = request.shared();
        }
        if (Boolean.parseBoolean(settings.get("reads"))) {
            request = request.reads(name);
        }
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Map<String, String> settings = new HashMap<>();
        Matcher pair = Pattern.compile("\"(\\w+)\": (?:\"(.*?)\"|([^,}]+))").matcher(arguments[0]);
        while (pair.find()) {
            if (!"null".equals(pair.group(3))) {
                settings.put(pair.group(1), pair.group(pair.group(2) == null ? 3 : 2));
            }
        }
        Thread.setDefaultUncaughtExceptionHandler((it, error) -> System.out.println(error));
        Actor actor = new Actor(settings);
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] parts = line.split(" ", 2);
            try {
                System.out.println(actor.act(parts[0], parts.length > 1 ? parts[1] : ""));
            } catch (ExecutionException error) {
                System.out.println(describe(error.getCause()));
            } catch (RuntimeException error) {
                System.out.println(describe(error));
            }
        }
        actor.client.close();
    }

    private Object act(String action, String argument)
            throws ExecutionException, InterruptedException {
        switch (action) {
            case "request" -> waiter =
                    start(() -> request.await(argument.isEmpty() ? FOREVER : seconds(argument)));
            case "token" -> {
                return hold(waiter.get()).token();
            }
            case "held" -> {
                // A lock that has ended must also give its signal.
                return lock.isHeld() || loss.handle((reason, error) -> false).get();
            }
            case "why" -> {
                return loss.get();
            }
            case "count", "read" -> {
                return lock.execute(action.equals("count") ? "INCR" : "GET", name);
            }
            case "burst" -> {
                return burst(Integer.parseInt(argument));
            }
            case "add" -> {
                return request.section(FOREVER, section -> {
                    long count = section.read("GET", name).toLong() + 1;
                    section.write("INCR", name);
                    return count;
                });
            }
            case "section" -> request.section(FOREVER, section -> runSteps(section, argument));
            case "once" -> {
                String[] parts = argument.split(" ", 2);
                try {
                    return request.once(seconds(parts[0]), it -> runJob(it, Path.of(parts[1])))
                            ? "ran" : "skipped";
                } catch (IOException expected) {
                    return "failed";
                }
            }
            case "events" -> {
                return String.join(";", events);
            }
            case "misuse" -> lock.execute("LOCK.CHECK", name, 1);
            case "release" -> lock.close();
            case "login" -> {
                try (Warlock other = connect(argument)) {
                    other.lock(name).await().close();
                }
            }
            case "close" -> client.close();
            case "drop" -> client.idleMax = 500;
            case "hog" -> {
                for (int count = 0; count < ForkJoinPool.getCommonPoolParallelism(); count++) {
                    ForkJoinPool.commonPool().execute(new Semaphore(0)::acquireUninterruptibly);
                }
            }
            case "crash" -> Thread.getAllStackTraces().keySet().stream()
                    .filter(it -> it.getName().equals("warlock-renew")).forEach(Thread::interrupt);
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
            default -> throw new UnsupportedOperationException("there is no such action");
        }
        return "ok";
    }

    private Warlock connect(String credentials) throws InterruptedException {
        Warlock.Builder builder = Warlock.builder(settings.get("addresses").split(","))
                .credentials(Path.of(credentials)).onEvent(this::record)
                .ttl(seconds(settings.get("ttl"))).timeout(seconds(settings.get("timeout")));
        if (settings.containsKey("discover")) {
            builder.discover(Boolean.parseBoolean(settings.get("discover")));
        }
        return builder.connect();
    }

    private void record(LockEvent event) {
        events.add(String.join(" ", event.kind().name().toLowerCase(Locale.ROOT),
                Long.toString(event.token()), Long.toString(event.waited().toMillis()),
                Long.toString(event.held().toMillis())));
    }

    private Void runJob(Section section, Path verdict) throws IOException, InterruptedException {
        while (Files.size(verdict) == 0) {
            Thread.sleep(20);
        }
        String word = Files.readString(verdict);
        if (word.equals("fail")) {
            throw new IOException();
        } else if (!word.equals("succeed")) {
            section.write("INCR", name);
        }
        if (word.equals("miswrite")) {
            section.write("INCR", name, "surplus");
        }
        return null;
    }

    private Lock hold(Lock granted) {
        lock = granted;
        loss = granted.lost().toCompletableFuture();
        return granted;
    }

    private int burst(int count) throws InterruptedException {
        List<FutureTask<Reply>> calls = new ArrayList<>();
        while (calls.size() < count) {
            calls.add(start(() -> lock.execute("INCR", name)));
        }
        int successes = count;
        for (FutureTask<Reply> call : calls) {
            try {
                call.get();
            } catch (ExecutionException failure) {
                successes--;
            }
        }
        return successes;
    }

    private static Void runSteps(Section section, String steps) throws InterruptedException {
        for (String step : steps.split(";")) {
            String[] parts = step.split(" ");
            Object[] arguments = Stream.of(parts).skip(2)
                    .map(it -> it.startsWith("#") ? Double.valueOf(it.substring(1)) : it).toArray();
            if (parts[0].equals("read")) {
                section.read(parts[1], arguments);
            } else {
                section.write(parts[1], arguments);
            }
        }
        return null;
    }

    private static <T> FutureTask<T> start(Callable<T> job) {
        FutureTask<T> task = new FutureTask<>(job);
        Threads.startDaemon("actor", task);
        return task;
    }

    private static Duration seconds(String text) {
        return Duration.ofMillis((long) (1000 * Double.parseDouble(text)));
    }

    private static String describe(Throwable error) {
        if (error instanceof LockLostException || error.toString().contains("client is closed")) {
            return "lost";
        } else if (error instanceof ServerException it && it.failedWrite().isPresent()) {
            return "aborted " + it.failedWrite().getAsInt();
        } else if (error instanceof ServerException it && it.isDenied()) {
            return "denied";
        } else if (error instanceof IllegalArgumentException
                || error instanceof IllegalStateException) {
            return "invalid " + error.getMessage();
        } else if (error instanceof LockBusyException) {
            return "busy";
        } else if (error instanceof UnavailableException) {
            return "unavailable";
        }
        return error instanceof OutcomeUnknownException ? "unknown" : error.toString();
    }
}
