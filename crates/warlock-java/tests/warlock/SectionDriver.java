package warlock;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * The driver of the benchmark's case "section". docs/internals/benchmarks.md has the protocol. The
 * arguments are warlock|warlock-reads|socket HOST:PORT TASKS LOCKS.
 */
final class SectionDriver {
    private static final Duration WAIT = Duration.ofMinutes(1);

    /** Runs one section of a task. */
    interface Task {
        void run() throws IOException, InterruptedException;
    }

    private interface Way {
        Task newTask(String lock, String counter) throws IOException;
    }

    private SectionDriver() {}

    public static void main(String[] arguments) throws Exception {
        Way way = switch (arguments[0]) {
            case "warlock" -> throughLibrary(arguments[1], false);
            case "warlock-reads" -> throughLibrary(arguments[1], true);
            case "socket" -> throughSockets(arguments[1]);
            default -> throw new IllegalArgumentException("no such way: " + arguments[0]);
        };
        List<Task> tasks = new ArrayList<>();
        while (tasks.size() < Integer.parseInt(arguments[2])) {
            int number = tasks.size() % Integer.parseInt(arguments[3]);
            tasks.add(way.newTask("lock:" + number, "counter:" + number));
        }
        ExecutorService threads = Executors.newFixedThreadPool(tasks.size());
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try {
            for (String line; (line = lines.readLine()) != null; ) {
                long end = System.nanoTime() + Long.parseLong(line) * 1_000_000;
                List<Callable<Integer>> counts = new ArrayList<>();
                for (Task task : tasks) {
                    counts.add(() -> repeat(task, end));
                }
                int sum = 0;
                for (Future<Integer> count : threads.invokeAll(counts)) {
                    sum += count.get();
                }
                System.out.println(sum);
            }
        } finally {
            threads.shutdownNow();
        }
    }

    /** An error ends the program at once, because other tasks may wait for this one's lock. */
    private static int repeat(Task task, long end) {
        int sections = 0;
        try {
            for (; sections == 0 || System.nanoTime() - end < 0; sections++) {
                task.run();
            }
        } catch (IOException | InterruptedException | RuntimeException error) {
            error.printStackTrace();
            System.exit(1);
        }
        return sections;
    }

    private static Way throughLibrary(String address, boolean reads) throws InterruptedException {
        Warlock client = Warlock.builder(address).ttl(Duration.ofSeconds(30)).connect();
        return (lock, counter) -> () -> {
            LockRequest request = reads ? client.lock(lock).reads(counter) : client.lock(lock);
            request.section(WAIT, section -> {
                section.write("SET", counter, section.read("GET", counter).toLong() + 1);
                return null;
            });
        };
    }

    private static Way throughSockets(String address) throws IOException {
        String session = new PlainSocket(address).add("SESSION.OPEN", "3600000").exchange();
        return (lock, counter) -> {
            PlainSocket socket = new PlainSocket(address);
            return () -> socket.increment(session, lock, counter);
        };
    }
}
