package warlock;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/** The driver of the benchmark's case "section". docs/internals/benchmarks.md has the protocol. */
final class SectionDriver {
    private SectionDriver() {}

    public static void main(String[] arguments) throws Exception {
        List<Warlock> clients = new ArrayList<>();
        while (clients.size() < Integer.parseInt(arguments[2])) {
            clients.add(Warlock.builder(arguments[1]).ttl(Duration.ofSeconds(30)).connect());
        }
        ExecutorService threads = Executors.newFixedThreadPool(clients.size());
        try (Scanner lines = new Scanner(System.in)) {
            while (lines.hasNextLong()) {
                long end = System.nanoTime() + lines.nextLong() * 1_000_000;
                List<Callable<Integer>> tasks = new ArrayList<>();
                clients.forEach(client -> tasks.add(() -> count(client, end)));
                int sum = 0;
                for (Future<Integer> count : threads.invokeAll(tasks)) {
                    sum += count.get();
                }
                System.out.println(sum);
            }
        } finally {
            threads.shutdownNow();
        }
    }

    private static int count(Warlock client, long end) throws InterruptedException {
        int sections = 0;
        for (; System.nanoTime() - end < 0; sections++) {
            client.lock("lock").section(Duration.ofMinutes(1), section -> {
                section.write("SET", "counter", section.read("GET", "counter").toLong() + 1);
                return null;
            });
        }
        return sections;
    }
}
