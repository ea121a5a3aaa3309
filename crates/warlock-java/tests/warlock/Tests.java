package warlock;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;

/**
 * Tests against the cluster at WARLOCK_ADDRESS. `scripts/python.sh --test` starts one, and also
 * runs the faults that all clients must survive.
 */
final class Tests {
    private static final Duration PATIENCE = Duration.ofMinutes(1);

    private final Warlock client = connect();
    private final String name = UUID.randomUUID().toString();

    private interface Test {
        void run(Tests it) throws Exception;
    }

    private Tests() throws InterruptedException {}

    public static void main(String[] arguments) throws Exception {
        for (Test test : List.<Test>of(
                Tests::threadsExcludeEachOtherAndNoneIsLeft,
                Tests::aWaitThatEndsNamesTheHolderAndLeavesTheQueue,
                Tests::readersAndPermitsAdmitSeveralHolders,
                Tests::theStageTellsALossFromARelease,
                Tests::aSectionTellsWhatItHasWritten,
                Tests::largeBinaryValuesSurvive,
                Tests::anObserverFollowsTheLeader,
                Tests::repliesHaveLimits,
                Tests::aDamagedFileKeepsItsLastGoodVersion)) {
            Tests it = new Tests();
            test.run(it);
            it.client.close();
        }
        // This lock must not keep the program from ending.
        connect().lock(UUID.randomUUID().toString()).await();
        System.out.println("PASS");
    }

    private void threadsExcludeEachOtherAndNoneIsLeft() throws Exception {
        List<FutureTask<Object>> tasks = new ArrayList<>();
        while (tasks.size() < 2 * Cluster.CALLS_MAX) {
            tasks.add(new FutureTask<>(() -> client.lock(name).section(PATIENCE, section -> {
                section.write("SET", name, section.read("GET", name).toLong() + 1);
                return null;
            })));
        }
        tasks.forEach(it -> Signal.startDaemon("test", it));
        for (FutureTask<Object> task : tasks) {
            task.get();
        }
        equal(ask("GET", name).toLong(), 2L * Cluster.CALLS_MAX);

        Session session = client.session();
        session.set(name, "here");
        equal(ask("GET", name).text(), "here");
        client.close();
        equal(session.lost().toCompletableFuture().get(), "the client was closed");
        fails(IllegalStateException.class, () -> client.lock(name).await());
        try (Warlock other = connect()) {
            eventually(() -> other.cluster.ask("GET", name).isNil());
        }
        eventually(() -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(it -> it.getName().startsWith("warlock-")));
    }

    private void aWaitThatEndsNamesTheHolderAndLeavesTheQueue() throws Exception {
        Lock holder = client.lock(name).await();
        equal(holder.owner().matches(".+:" + ProcessHandle.current().pid() + "#.+"), true);
        LockRequest both = client.lock(name + "free").also(name);
        var busy = fails(LockBusyException.class, () -> both.await(Duration.ofMillis(50)));
        equal(busy.owner(), Optional.of(holder.owner()));
        equal(busy.getMessage().contains(holder.owner() + "\" has held it for"), true);
        eventually(() -> !fails(LockBusyException.class, () -> both.await(Duration.ZERO))
                .heldFor().orElseThrow().isZero());
        eventually(() -> waiters() == 0);

        var waiter = new FutureTask<>(() -> fails(InterruptedException.class, both::await));
        Thread thread = Signal.startDaemon("test", waiter);
        eventually(() -> waiters() == 1);
        thread.interrupt();
        waiter.get();
        eventually(() -> waiters() == 0);

        Thread.currentThread().interrupt();
        holder.close();
        equal(Thread.interrupted(), true);
        holder.close();
        Lock next = client.lock(name).await(PATIENCE);
        equal(!next.owner().equals(holder.owner()) && next.token() > holder.token(), true);
    }

    private void readersAndPermitsAdmitSeveralHolders() throws Exception {
        LockRequest semaphore = client.lock(name).permits(2);
        for (int count = 0; count < 2; count++) {
            client.lock(name + "read").shared().tryAcquire().orElseThrow();
            semaphore.tryAcquire().orElseThrow();
        }
        equal(client.lock(name + "read").tryAcquire(), Optional.empty());
        equal(semaphore.tryAcquire(), Optional.empty());
        for (Callable<?> mistake : List.<Callable<?>>of(
                semaphore::shared, () -> semaphore.maxHold(Duration.ZERO), () -> client.lock(""),
                () -> semaphore.candidate("a b"), () -> Warlock.builder("redis://a:b@c:1"))) {
            fails(IllegalArgumentException.class, mistake);
        }
    }

    private void theStageTellsALossFromARelease() throws Exception {
        Lock released = client.lock(name).await();
        CompletableFuture<String> stage = released.lost().toCompletableFuture();
        released.close();
        equal(stage.isCompletedExceptionally(), true);
        fails(LockLostException.class, () -> client.lock(name).call(PATIENCE, lock -> {
            CompletableFuture<String> loss = lock.lost().toCompletableFuture();
            ask("LOCK.FORCE", name, "a test");
            equal(loss.get().contains("force-released"), true);
            return null;
        }));
        fails(IllegalStateException.class,
                () -> client.lock(name).call(PATIENCE, lock -> new CompletableFuture<>()));
    }

    private void aSectionTellsWhatItHasWritten() throws Exception {
        incrementAnd(IOException.class, section -> {
            throw new IOException();
        });
        incrementAnd(LockLostException.class, section -> ask("LOCK.FORCE", name, "a test"));
        incrementAnd(ServerException.class, section -> {
            section.write("SET", name);
            return null;
        });
        equal(ask("GET", name).isNil(), true);
        incrementAnd(PartialCommitException.class, section -> {
            fails(IllegalStateException.class, () -> section.read("GET", name));
            fails(IllegalStateException.class, () -> section.read("DBSIZE"));
            fails(IllegalArgumentException.class, () -> section.read("DEL", "other"));
            section.write("LPOP", name);
            // This is an argument of a write, but not its key.
            return section.read("GET", 1);
        });
        equal(ask("GET", name).text(), "1");
    }

    private void largeBinaryValuesSurvive() throws Exception {
        Lock lock = client.lock(name + "\u00e9").await();
        byte[] value = Words.bytes("\0\u00ff\r\n".repeat(1 << 19));
        lock.execute("MSET", name, value, name + "text", "\u20ac");
        List<Reply> values = lock.execute("MGET", name, name + "text", name + "missing").list();
        equal(Arrays.equals(values.get(0).bytes(), value) && values.get(2).isNil(), true);
        equal(values.get(1).text(), "\u20ac");
    }

    private void anObserverFollowsTheLeader() throws Exception {
        Observer observer = client.observe(name);
        equal(observer.next(), Optional.empty());
        try (Lock lock = client.lock(name).candidate("a#1").await()) {
            equal(observer.next(), Optional.of(new Leader("a#1", lock.token())));
        }
        equal(observer.next(), Optional.empty());
    }

    private void repliesHaveLimits() throws Exception {
        for (String input : List.of("*1\r\n".repeat(1025) + ":1\r\n", "+" + "a".repeat(65_537),
                "$536870913\r\n", "HTTP/1.1 400\r\n", ":x\r\n")) {
            InputStream stream = new ByteArrayInputStream(Words.bytes(input));
            fails(ProtocolException.class, () -> Reply.read(stream, 0));
        }
    }

    private void aDamagedFileKeepsItsLastGoodVersion() throws Exception {
        Path path = Files.writeString(Path.of(name), "user = app\r\npassword = old\r\n");
        Logins.Login none = new Logins.Login("", "", null, false, false);
        Logins logins = new Logins(path, none);
        for (String content : List.of("", "user = app", "secret", "password = x\n[ca]\n-----BEG")) {
            Files.writeString(path, content);
            equal(logins.current().password(), "old");
        }
        fails(IllegalArgumentException.class, () -> new Logins(path, none));
        Files.writeString(path, "password = new");
        equal(logins.current().password(), "new");
        Files.delete(path);
        equal(logins.current().password(), "new");
    }

    private void incrementAnd(Class<? extends Exception> kind, Work<Section, ?, Exception> then) {
        fails(kind, () -> client.lock(name).section(PATIENCE, section -> {
            section.write("INCRBY", name, 1);
            return then.apply(section);
        }));
    }

    private Reply ask(String... command) throws InterruptedException {
        return client.cluster.ask(command).checked();
    }

    private int waiters() throws InterruptedException {
        return ask("LOCK.INFO", name).field("waiters").list().size();
    }

    /** Its locks outlast any stall. */
    private static Warlock connect() throws InterruptedException {
        return Warlock.builder(System.getenv("WARLOCK_ADDRESS"))
                .ttl(PATIENCE.multipliedBy(3)).timeout(PATIENCE).connect();
    }

    private static void equal(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", and got " + found);
        }
    }

    private static <E extends Exception> E fails(Class<E> kind, Callable<?> action) {
        try {
            throw new AssertionError("expected " + kind + ", and got " + action.call());
        } catch (Exception error) {
            if (!kind.isInstance(error)) {
                throw new AssertionError("expected " + kind, error);
            }
            return kind.cast(error);
        }
    }

    private static void eventually(Callable<Boolean> probe) throws Exception {
        for (Moment began = Moment.now(); !probe.call(); Thread.sleep(10)) {
            equal(began.age() < PATIENCE.toMillis(), true);
        }
    }
}
