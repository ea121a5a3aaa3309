package warlock;

import java.io.IOException;
import java.math.BigDecimal;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;

/**
 * Tests against the cluster at WARLOCK_ADDRESS. `scripts/python.sh --test` starts one, and also
 * runs the faults that all clients must survive.
 */
final class Tests {
    private static final Duration TIMEOUT = Duration.ofMinutes(1);

    private final Warlock client = builder().connect();
    private final String name = UUID.randomUUID().toString();

    private interface Test {
        void run(Tests it) throws Exception;
    }

    private Tests() throws InterruptedException {}

    public static void main(String[] arguments) throws Exception {
        for (Test test : List.<Test>of(
                Tests::threadsExcludeEachOtherAndNoneIsLeft,
                Tests::aWaitThatEndsNamesTheHolderAndLeavesTheQueue,
                Tests::manyInterruptedWaitersLeaveNothing,
                Tests::aSecondContenderQueuesOnTheStreamAndOutlastsIt,
                Tests::aGuestSleepsThroughItsReplyAndItsTimeoutFailsNobody,
                Tests::threadsWithALockEachLoseNoRequest,
                Tests::readersAndPermitsAdmitSeveralHolders,
                Tests::theStageTellsALossFromARelease,
                Tests::aSectionTellsWhatItHasWritten,
                Tests::aValueOfTheGrantServesOneReadUnlessItMayHaveChanged,
                Tests::aNestedCallFailsIfOnlyItsThreadCanRelease,
                Tests::reentrantEntriesShareAGrantThatEndsWithTheLast,
                Tests::theLockOfTheJdkBelongsToItsThread,
                Tests::aPlainCommandNeedsNoLockAndNeverBlocks,
                Tests::aJobSucceedsOnlyByItsCommit,
                Tests::aHookThatBlocksOrThrowsHarmsNoLock,
                Tests::repliesKeepTheirFormsOfResp2,
                Tests::numbersArePlainDigits,
                Tests::interruptsMixUpNoRepliesOnTheSharedConnection,
                Tests::theEndOfAnyThreadLosesTheLocksAndWakesTheWaiters,
                Tests::largeBinaryValuesSurvive,
                Tests::aLargeRequestHasMoreTimeBeforeItIsRepeated,
                Tests::anObserverFollowsTheLeader,
                Tests::repliesHaveLimits,
                Tests::repliesMayArriveInAnyPieces,
                Tests::aWildcardCoversOneLabel,
                Tests::aServerThatIsOldOrForeignIsRejectedAndAFullOneIsNot,
                Tests::aDamagedFileKeepsItsLastGoodVersion)) {
            Tests it = new Tests();
            test.run(it);
            it.client.close();
        }
        // This lock must not keep the program from ending.
        builder().connect().lock(UUID.randomUUID().toString()).await();
        System.out.println("PASS");
    }

    private void threadsExcludeEachOtherAndNoneIsLeft() throws Exception {
        List<FutureTask<Object>> tasks = new ArrayList<>();
        while (tasks.size() < 64) {
            tasks.add(new FutureTask<>(() -> client.lock(name).section(TIMEOUT, section -> {
                section.write("SET", name, section.read("GET", name).toLong() + 1);
                return null;
            })));
        }
        tasks.forEach(it -> Threads.startDaemon("test", it));
        for (FutureTask<Object> task : tasks) {
            task.get();
        }
        equal(send("GET", name).toLong(), 64L);

        Session session = client.session();
        session.set(name, "here");
        equal(send("GET", name).text(), "here");
        client.close();
        equal(session.lost().toCompletableFuture().get(), "the client was closed");
        fails(IllegalStateException.class, () -> client.lock(name).await());
        try (Warlock other = builder().connect()) {
            eventually(() -> other.cluster.send(List.of("GET", name)).isNil());
        }
        eventually(() -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(it -> it.getName().startsWith("warlock-")));
    }

    private void aWaitThatEndsNamesTheHolderAndLeavesTheQueue() throws Exception {
        Lock holder = client.lock(name).await();
        equal(holder.owner().matches(".+:" + ProcessHandle.current().pid() + "#.+"), true);
        LockRequest both = client.lock(name + "free").also(name);
        for (Duration wait : List.of(Duration.ofMillis(50), Duration.ZERO)) {
            eventually(() -> {
                var busy = fails(LockBusyException.class, () -> answered(() -> both.await(wait)));
                return busy.owner().equals(Optional.of(holder.owner()))
                        && busy.getMessage().contains(holder.owner() + "\" has held it for")
                        && !busy.heldFor().orElseThrow().isZero();
            });
        }
        eventually(() -> waiters() == 0);

        var waiter = new FutureTask<>(() -> fails(InterruptedException.class, both::await));
        Thread thread = Threads.startDaemon("test", waiter);
        eventually(() -> waiters() == 1);
        thread.interrupt();
        waiter.get();
        eventually(() -> waiters() == 0);

        Thread.currentThread().interrupt();
        holder.close();
        equal(Thread.interrupted(), true);
        holder.close();
        Lock next = client.lock(name).await(TIMEOUT);
        equal(!next.owner().equals(holder.owner()) && next.token() > holder.token(), true);
    }

    private void manyInterruptedWaitersLeaveNothing() throws Exception {
        Lock holder = client.lock(name).await();
        List<Thread> threads = new ArrayList<>();
        while (threads.size() < 300) {
            threads.add(Threads.startDaemon("test", new FutureTask<>(() -> {
                client.lock(name).await().close();
                return null;
            })));
        }
        eventually(() -> waiters() == threads.size());
        threads.forEach(Thread::interrupt);
        holder.close();
        client.lock(name).await(TIMEOUT).close();
        eventually(() -> waiters() == 0);
    }

    private void aSecondContenderQueuesOnTheStreamAndOutlastsIt() throws Exception {
        Lock holder = client.lock(name).await();
        var waiter = new FutureTask<>(client.lock(name)::await);
        Threads.startDaemon("test", waiter);
        eventually(() -> waiters() == 1);
        eventually(() -> holder.session.stream.connection() != null);
        holder.session.stream.connection().close(new IOException("a test"));
        holder.close();
        equal(!holder.contender.hasUsedStream && waiter.get().contender.hasUsedStream, true);
        waiter.get().close();
    }

    private void aGuestSleepsThroughItsReplyAndItsTimeoutFailsNobody() throws Exception {
        try (var server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Transport transport = new Transport();
            transport.connect((InetSocketAddress) server.getLocalSocketAddress(), 60_000);
            Connection connection = new Connection(null, transport, push -> {});
            List<List<String>> ping = List.of(List.of("PING"));
            try (Socket far = server.accept()) {
                fails(SocketTimeoutException.class, () -> connection.exchange(ping, 1, it -> true));
                var seen = new CompletableFuture<Reply>();
                var guest = new FutureTask<>(
                        () -> connection.exchange(ping, Deadline.UNLIMITED, seen::complete));
                Thread thread = Threads.startDaemon("test", guest);
                far.getInputStream().readNBytes(2 * Resp.encode(ping).remaining());
                eventually(() -> thread.getState() == Thread.State.TIMED_WAITING);
                far.getOutputStream().write(Arguments.bytes("+late\r\n+mine\r\n"));
                eventually(() -> {
                    connection.receive(0);
                    return seen.isDone();
                });
                // The reply has arrived, so an interrupt leaves no doubt about the outcome.
                thread.interrupt();
                equal(guest.get().toString(), "[mine]");
            } finally {
                transport.close();
            }
        }
    }

    private void threadsWithALockEachLoseNoRequest() throws Exception {
        List<FutureTask<Object>> tasks = new ArrayList<>();
        while (tasks.size() < 32) {
            String key = name + tasks.size();
            tasks.add(new FutureTask<>(() -> {
                for (long round = 0; round < 20; round++) {
                    equal(client.lock(key).section(TIMEOUT, section -> {
                        long count = section.read("GET", key).toLong();
                        section.write("SET", key, count + 1);
                        return count;
                    }), round);
                }
                return null;
            }));
        }
        tasks.forEach(it -> Threads.startDaemon("test", it));
        for (FutureTask<Object> task : tasks) {
            task.get();
        }
    }

    private void readersAndPermitsAdmitSeveralHolders() throws Exception {
        LockRequest semaphore = client.lock(name).permits(2);
        for (int count = 0; count < 2; count++) {
            client.lock(name + "read").shared().await(TIMEOUT);
            semaphore.await(TIMEOUT);
        }
        equal(answered(client.lock(name + "read")::tryAcquire), Optional.empty());
        equal(answered(semaphore::tryAcquire), Optional.empty());
        answered(() -> client.lock(UUID.randomUUID().toString()).tryAcquire()).orElseThrow();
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
        fails(LockLostException.class, () -> client.lock(name).call(TIMEOUT, lock -> {
            CompletableFuture<String> loss = lock.lost().toCompletableFuture();
            send("LOCK.FORCE", name, "a test");
            equal(loss.get().matches(".*force-released.*a test.*"), true);
            return null;
        }));
        fails(IllegalStateException.class,
                () -> client.lock(name).call(TIMEOUT, lock -> new CompletableFuture<>()));
    }

    private void aSectionTellsWhatItHasWritten() throws Exception {
        incrementAnd(IOException.class, section -> {
            throw new IOException();
        });
        incrementAnd(LockLostException.class, section -> send("LOCK.FORCE", name, "a test"));
        ServerException aborted = incrementAnd(ServerException.class, section -> {
            fails(IllegalStateException.class, () -> section.read("GET", name));
            fails(IllegalStateException.class, () -> section.read("DBSIZE"));
            fails(IllegalArgumentException.class, () -> section.read("DEL", "other"));
            section.write("LPOP", name);
            // 1 is an argument of a write, but not its key.
            return section.read("GET", 1);
        });
        equal(aborted.code(), "WRONGTYPE");
        equal(aborted.failedWrite(), OptionalInt.of(2));
        equal(send("GET", name).isNil(), true);
    }

    private void aValueOfTheGrantServesOneReadUnlessItMayHaveChanged() throws Exception {
        LockRequest request = client.lock(name).reads(name).also(name + "also");
        Work<Lock, ?, Exception> giveUpACall = lock -> fails(InterruptedException.class,
                () -> client.serials.call(lock.session, (serial, lowest) -> {
                    Thread.currentThread().interrupt();
                    return List.of("PING");
                }));
        Work<Lock, ?, Exception> write = lock -> lock.execute("INCR", name + "other");
        Work<Lock, ?, Exception> nothing = lock -> null;
        for (var before : List.of(nothing, write, giveUpACall, nothing)) {
            send("SET", name, "granted");
            try (Lock lock = request.await()) {
                // This write ignores the lock, and shows each round trip.
                send("SET", name, "later");
                before.apply(lock);
                equal(lock.execute("get", name).text(), before == nothing ? "granted" : "later");
                equal(lock.execute("GET", name).text(), "later");
            }
        }
        Lock forced = request.await();
        send("LOCK.FORCE", name, "a test");
        forced.lost().toCompletableFuture().get();
        fails(LockLostException.class, () -> forced.execute("GET", name));
        fails(IllegalArgumentException.class, () -> request.reads("a ".repeat(16).split(" ")));
    }

    private void aNestedCallFailsIfOnlyItsThreadCanRelease() throws Exception {
        LockRequest request = client.lock(name);
        request.section(TIMEOUT, section -> {
            var error = fails(IllegalStateException.class, client.lock("free").also(name)::await);
            equal(error.getMessage().contains("its own lock \"" + name), true);
            var busy = fails(LockBusyException.class, () -> request.await(Duration.ofDays(1)));
            equal(busy.getMessage(), error.getMessage());
            equal(answered(request::tryAcquire), Optional.empty());
            return fails(IllegalStateException.class, request.shared().reentrant()::await);
        });
        for (LockRequest several : List.of(request.shared(), request.permits(2))) {
            several.call(TIMEOUT, outer -> several.call(TIMEOUT, Lock::token));
        }
        // The wait for a lock that another thread closes is logged, and goes on.
        List<String> log = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("warlock");
        logger.setFilter(entry -> log.add(entry.getMessage()));
        Lock handed = request.await();
        Threads.startDaemon("test", new FutureTask<>(() -> {
            eventually(() -> log.toString().contains("waits for its own lock \"" + name));
            handed.close();
            return null;
        }));
        request.await(TIMEOUT).close();
        logger.setFilter(null);
    }

    private void reentrantEntriesShareAGrantThatEndsWithTheLast() throws Exception {
        LockRequest request = client.lock(name).reentrant();
        Lock outer = request.await();
        fails(IOException.class, () -> request.call(TIMEOUT, lock -> {
            equal(lock.token(), outer.token());
            throw new IOException();
        }));
        fails(IllegalArgumentException.class, request.maxHold(TIMEOUT)::await);
        fails(IllegalArgumentException.class, () -> request.section(TIMEOUT, section -> null));
        Lock inner = request.await();
        outer.close();
        outer.close();
        fails(LockLostException.class, () -> outer.execute("INCR", name));
        inner.execute("INCR", name);
        inner.close();

        Lock escaped = client.lock(name).section(TIMEOUT, section -> {
            section.write("INCR", name);
            return request.await();
        });
        fails(LockLostException.class, Executors.callable(escaped::close));

        List<Lock> entries = List.of(request.await(), request.await());
        send("LOCK.FORCE", name, "a test");
        entries.get(0).lost().toCompletableFuture().get();
        fails(LockLostException.class, request::await);
        entries.forEach(it -> fails(LockLostException.class, Executors.callable(it::close)));
        request.await(TIMEOUT).close();
        equal(client.holders.ofThisThread(name), List.of());
    }

    private void theLockOfTheJdkBelongsToItsThread() throws Exception {
        java.util.concurrent.locks.Lock lock = client.lock(name).asLock();
        Thread.currentThread().interrupt();
        lock.lock();
        fails(InterruptedException.class, () -> lock.tryLock(1, TimeUnit.DAYS));
        equal(lock.tryLock(), true);
        fails(IllegalStateException.class, client.lock(name)::await);
        var other = new FutureTask<>(() -> {
            fails(IllegalMonitorStateException.class, Executors.callable(lock::unlock));
            equal(answered(lock::tryLock), false);
            lock.lock();
            lock.unlock();
            return Thread.interrupted();
        });
        lock.unlock();
        Thread thread = Threads.startDaemon("test", other);
        eventually(() -> waiters() == 1);
        thread.interrupt();
        lock.unlock();
        equal(other.get(), true);
        lock.lockInterruptibly();
        send("LOCK.FORCE", name, "a test");
        fails(LockLostException.class, Executors.callable(lock::unlock));
        fails(IllegalMonitorStateException.class, Executors.callable(lock::unlock));
    }

    private void aPlainCommandNeedsNoLockAndNeverBlocks() throws Exception {
        equal(client.execute("RPUSH", name, "a", 2).toLong(), 2L);
        equal(client.execute("LRANGE", name, 0, -1).toString(), "[a, 2]");
        equal(client.execute("BLPOP", name, 0).list().get(1).text(), "a");
        equal(client.execute("BLPOP", name + "none", 0).isNil(), true);
        equal(client.execute("xread", "block", 0, "STREAMS", name + "none", "$").isNil(), true);
        for (String wrong : List.of("GET", "INCR", "SUBSCRIBE")) {
            fails(ServerException.class, () -> client.execute(wrong, name));
        }
        send("SESSION.CLOSE", Long.toString(client.session().id));
        equal(client.execute("RPUSH", name, "b").toLong(), 2L);
    }

    private void aJobSucceedsOnlyByItsCommit() throws Exception {
        LockRequest job = client.lock(name);
        Duration period = Duration.ofHours(1);
        for (var wrong : List.of(job.shared(), job.permits(1), job.also("b"), job.reentrant())) {
            fails(IllegalArgumentException.class, () -> wrong.once(period, section -> null));
        }
        fails(IllegalArgumentException.class, () -> job.once(Duration.ofNanos(1), it -> null));
        for (var future : List.of(
                new CompletableFuture<>(), CompletableFuture.failedFuture(new IOException()))) {
            fails(IllegalStateException.class, () -> job.once(period, section -> future));
        }
        fails(InterruptedException.class, () -> job.once(period, section -> {
            Thread.currentThread().interrupt();
            return null;
        }));
        var waiter = new FutureTask<>(() -> {
            fails(LockBusyException.class,
                    () -> answered(() -> job.once(period, Duration.ofMillis(50), it -> null)));
            client.execute("SET", name, "waits");
            return job.once(period, section -> null);
        });
        equal(client.once(name, period, section -> {
            Threads.startDaemon("test", waiter);
            eventually(() -> !send("GET", name).isNil() && waiters() == 1);
            return null;
        }), true);
        equal(waiter.get(), false);
        equal(job.once(period, section -> null), false);
    }

    private void aHookThatBlocksOrThrowsHarmsNoLock() throws Exception {
        var events = new SynchronousQueue<LockEvent>();
        try (Warlock other = builder().onEvent(event -> {
            while (!events.offer(event)) {
                LockSupport.parkNanos(1_000_000);
            }
            throw new IllegalStateException("a test");
        }).connect()) {
            LockRequest request = other.lock(name);
            fails(IOException.class, () -> request.call(TIMEOUT, lock -> {
                request.reentrant().await().close();
                throw new IOException();
            }));
            fails(LockLostException.class, () -> request.section(TIMEOUT, section -> {
                section.write("INCR", name);
                return send("LOCK.FORCE", name, "a test");
            }));
            request.await().close();
            for (String kind : "GRANTED RELEASED GRANTED LOST GRANTED RELEASED".split(" ")) {
                LockEvent event = events.take();
                equal(event.kind() + event.name(), kind + name);
                equal(event.cause().contains("a test"), kind.equals("LOST"));
            }
        }
    }

    private void repliesKeepTheirFormsOfResp2() throws Exception {
        Lock lock = client.lock(name).await();
        lock.execute("ZADD", name, 1.5, "a", Double.POSITIVE_INFINITY, "b");
        equal(lock.execute("ZRANGE", name, 0, -1, "WITHSCORES").toString(), "[a, 1.5, b, inf]");
        equal(lock.execute("ZPOPMIN", name, 2).toString(), "[a, 1.5, b, inf]");
    }

    private void numbersArePlainDigits() {
        List<String> command = Arguments.command("x", 2.5e7, 0x1p35f, 1e-7, -0.0, 0x1p62,
                new BigDecimal("1E+3"), new BigDecimal("5.00"), new BigDecimal("2.50"));
        equal(String.join(" ", command),
                "x 25000000 34359738368 0.0000001 0 4611686018427387904 1000 5 2.50");
        fails(IllegalArgumentException.class,
                () -> Arguments.command("x", new BigDecimal("1E+999999999")));
    }

    private void interruptsMixUpNoRepliesOnTheSharedConnection() throws Exception {
        Lock lock = client.lock(name).await();
        AtomicInteger answered = new AtomicInteger();
        List<Thread> threads = new CopyOnWriteArrayList<>();
        List<FutureTask<Object>> tasks = new ArrayList<>();
        for (int index = 0; index < 8; index++) {
            String key = name + index;
            // The largest value does not fit into one read or write.
            String value = key.repeat(1 << (3 * index / 2));
            tasks.add(new FutureTask<>(() -> {
                threads.add(Thread.currentThread());
                while (answered.get() < 200) {
                    try {
                        lock.execute("SET", key, value);
                        equal(value.equals(lock.execute("GET", key).text()), true);
                        threads.get(answered.incrementAndGet() % threads.size()).interrupt();
                    } catch (InterruptedException expected) {
                        // The reply goes to nobody.
                    }
                }
                return null;
            }));
        }
        tasks.forEach(it -> Threads.startDaemon("test", it));
        for (FutureTask<Object> task : tasks) {
            task.get();
        }
        lock.close();
    }

    private void theEndOfAnyThreadLosesTheLocksAndWakesTheWaiters() throws Exception {
        for (String thread : List.of("warlock-renew", "warlock-timer", "warlock-release")) {
            // With this TTL, the lost session is closed soon.
            try (Warlock other = builder().ttl(Duration.ofSeconds(12)).connect()) {
                Lock holder = other.lock(name).await();
                var waiter = new FutureTask<>(other.lock(name)::await);
                Threads.startDaemon("test", waiter);
                eventually(() -> waiters() == 1);
                Thread.getAllStackTraces().keySet().stream()
                        .filter(it -> it.getName().equals(thread)).forEach(Thread::interrupt);
                String reason = holder.lost().toCompletableFuture().get();
                equal(reason.contains("a thread of the session has failed"), true);
                waiter.get().close();
            }
        }
    }

    private void largeBinaryValuesSurvive() throws Exception {
        Lock lock = client.lock(name + "\u00e9").await();
        byte[] value = Arguments.bytes("\0\u00ff\r\n".repeat(1 << 19));
        lock.execute("MSET", name, value, name + "text", "\u20ac");
        List<Reply> values = lock.execute("MGET", name, name + "text", name + "missing").list();
        equal(Arrays.equals(values.get(0).bytes(), value) && values.get(2).isNil(), true);
        equal(values.get(1).text(), "\u20ac");
    }

    private void aLargeRequestHasMoreTimeBeforeItIsRepeated() throws Exception {
        Call call = new Call(client.cluster.link, Call.ATTEMPT_MIN, client.cluster.deadline());
        List<String> large = List.of("EXISTS", "a".repeat(8 << 20));
        equal(call.sendAll(List.of(large, List.of("BLPOP", name, "1"))).get(1).isNil(), true);
        equal(call.wasUnknown, false);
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
            ByteBuffer bytes = ByteBuffer.wrap(Arguments.bytes(input));
            fails(ProtocolException.class, () -> new Resp().decode(bytes));
        }
    }

    private void repliesMayArriveInAnyPieces() throws Exception {
        String input = ">2\r\n$4\r\na\r\nb\r\n%1\r\n+k\r\n*0\r\n_\r\n$0\r\n\r\n:-7\r\n";
        for (int size = 1; size <= input.length(); size++) {
            Resp decoder = new Resp();
            List<Reply> replies = new ArrayList<>();
            for (int start = 0; start < input.length(); start += size) {
                String piece = input.substring(start, Math.min(start + size, input.length()));
                ByteBuffer bytes = ByteBuffer.wrap(Arguments.bytes(piece));
                for (Reply reply; (reply = decoder.decode(bytes)) != null; ) {
                    replies.add(reply);
                }
            }
            equal(replies.toString(), "[[a\r\nb, [k, []]], null, , -7]");
            equal(replies.get(0).isPush() && replies.get(1).isNil(), true);
        }
    }

    private void aWildcardCoversOneLabel() {
        for (String host : List.of("a_b.test", "A_B.Test")) {
            equal(TlsTransport.covers("*.test", host), true);
            equal(TlsTransport.covers("a_b.test", host), true);
        }
        for (String host : List.of("c.a_b.test", "a_b", "a_b.test.org", "a_btest")) {
            equal(TlsTransport.covers("*.test", host), false);
            equal(TlsTransport.covers("a_b.test", host), false);
        }
    }

    private void aServerThatIsOldOrForeignIsRejectedAndAFullOneIsNot() throws Exception {
        String old = "*2\r\n+cluster_id\r\n+a\r\n";
        equal(refusal(RejectedException.class, old).contains("feature version 7"), true);
        String foreign = refusal(RejectedException.class, "-ERR what\r\n", "+PONG\r\n");
        equal(foreign.contains("not a node of Warlock"), true);
        equal(refusal(UnavailableException.class, "-ERR full\r\n").contains("ERR full"), true);
    }

    private void aDamagedFileKeepsItsLastGoodVersion() throws Exception {
        Path path = Files.writeString(Path.of(name), "user = app\r\npassword = old\r\n");
        Login none = new Login("", "", null, false, false);
        Logins logins = new Logins(path, none);
        for (String content : List.of("", "user = app", "secret", "password = x\n[ca]\n-----BEG")) {
            Files.writeString(path, content);
            equal(password(logins), "old");
        }
        fails(IllegalArgumentException.class, () -> new Logins(path, none));
        Files.writeString(path, "password = new");
        equal(password(logins), "new");
        Files.delete(path);
        equal(password(logins), "new");
    }

    private static String password(Logins logins) throws Exception {
        eventually(logins::refresh);
        return logins.current().password();
    }

    /** The error of a client at a server that sends these replies, and then disconnects. */
    private static String refusal(Class<? extends Exception> kind, String... replies)
            throws IOException {
        try (var server = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"))) {
            Threads.startDaemon("test", new FutureTask<>(() -> {
                while (true) {
                    try (Socket socket = server.accept()) {
                        for (String reply : replies) {
                            socket.getInputStream().read(new byte[4096]);
                            socket.getOutputStream().write(Arguments.bytes(reply));
                        }
                    }
                }
            }));
            Duration timeout = kind == RejectedException.class ? TIMEOUT : Duration.ofSeconds(2);
            var builder = Warlock.builder("127.0.0.1:" + server.getLocalPort()).timeout(timeout);
            return fails(kind, builder::connect).getMessage();
        }
    }

    private <E extends Exception> E incrementAnd(Class<E> kind, Work<Section, ?, Exception> then) {
        return fails(kind, () -> client.lock(name).section(TIMEOUT, section -> {
            section.write("INCRBY", name, 1);
            return then.apply(section);
        }));
    }

    private Reply send(String... command) throws InterruptedException {
        return client.cluster.send(List.of(command)).checked();
    }

    /** A stall of the machine makes a short wait fail as unavailable, so it is repeated. */
    private static <T> T answered(Callable<T> wait) throws Exception {
        for (Deadline end = Deadline.after(TIMEOUT.toMillis()); ; ) {
            try {
                return wait.call();
            } catch (UnavailableException error) {
                equal(end.hasPassed(), false);
            }
        }
    }

    private int waiters() throws InterruptedException {
        return send("LOCK.INFO", name).field("waiters").list().size();
    }

    /** Its locks outlast any stall. */
    private static Warlock.Builder builder() {
        return Warlock.builder(System.getenv("WARLOCK_ADDRESS"))
                .ttl(TIMEOUT.multipliedBy(3)).timeout(TIMEOUT);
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
        for (Deadline end = Deadline.after(TIMEOUT.toMillis()); !probe.call(); Thread.sleep(10)) {
            equal(end.hasPassed(), false);
        }
    }
}
