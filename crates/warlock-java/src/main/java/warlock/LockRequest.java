package warlock;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.stream.BaseStream;
import java.util.stream.Stream;

/**
 * Describes a lock. A request is immutable, so threads can share it and use it again. Each
 * acquisition has an owner of its own, so locks are not reentrant.
 */
public final class LockRequest {
    private static final int NAMES_MAX = 32;
    private static final int READS_MAX = 16;

    final List<String> names;
    final List<String> mode;
    final String label;
    final long maxHold;
    final List<String> reads;

    private final Warlock client;

    LockRequest(Warlock client, List<String> names, List<String> mode, String label, long maxHold,
            List<String> reads) {
        this.client = client;
        this.names = names;
        this.mode = mode;
        this.label = label;
        this.maxHold = maxHold;
        this.reads = reads;
    }

    /** Takes further names under the same token: all of them, or none. */
    public LockRequest also(String... others) {
        Set<String> all = new LinkedHashSet<>(names);
        Stream.of(others).map(Arguments::lockName).forEach(all::add);
        require(all.size() <= NAMES_MAX, "a lock has at most 32 names, not " + all.size());
        return new LockRequest(client, List.copyOf(all), mode, label, maxHold, reads);
    }

    /** Takes a read lock, which excludes only other kinds of holders. */
    public LockRequest shared() {
        return inMode("SHARED");
    }

    /** Takes one of so many permits of a semaphore. */
    public LockRequest permits(int count) {
        require(count > 0, "the permits must be at least 1, not " + count);
        return inMode("PERMITS", Integer.toString(count));
    }

    /** Makes the lock count as lost after so long. A tenth of the TTL later, it is freed. */
    public LockRequest maxHold(Duration limit) {
        require(Deadline.milliseconds(limit) > 0, "the longest hold must be above 0");
        return new LockRequest(client, names, mode, label, Deadline.milliseconds(limit), reads);
    }

    /** Campaigns in the election of the lock's name. Observers see this text while it is held. */
    public LockRequest candidate(String name) {
        String candidate = Arguments.label("a candidate", name);
        return new LockRequest(client, names, mode, candidate, maxHold, reads);
    }

    /** Has the values of string keys come with the grant. Their first GET needs no round trip. */
    public LockRequest reads(String... keys) {
        List<String> all = new ArrayList<>(reads);
        for (String key : keys) {
            all.add(Arguments.encode(key));
        }
        require(all.size() <= READS_MAX, "a lock reads at most 16 keys with its grant");
        return new LockRequest(client, names, mode, label, maxHold, all);
    }

    /** Waits in the queue without a limit, also through outages. */
    public Lock await() throws InterruptedException {
        return await(ChronoUnit.FOREVER.getDuration());
    }

    /**
     * Waits in the queue. With zero, there is one try. An interrupt gives up the position.
     *
     * @throws LockBusyException if the lock is not granted in time; it names the holder
     * @throws UnavailableException if no node answers within the wait, or else within a second
     */
    public Lock await(Duration wait) throws InterruptedException {
        Optional<Lock> lock = new Acquisition(client, this, Deadline.milliseconds(wait)).run();
        if (lock.isEmpty()) {
            throw busy();
        }
        return lock.get();
    }

    /** Takes the lock if it is free. */
    public Optional<Lock> tryAcquire() throws InterruptedException {
        return new Acquisition(client, this, 0).run();
    }

    /**
     * Runs work under the lock. If it throws, {@link Lock#lost} completes before the lock is freed.
     *
     * @throws LockLostException if the lock has not lasted
     */
    public <T, E extends Exception> T call(Duration wait, Work<Lock, T, E> work)
            throws E, InterruptedException {
        Lock lock = await(wait);
        try {
            T result = finished(work.apply(lock));
            lock.close();
            return result;
        } finally {
            lock.abandon();
        }
    }

    /**
     * Runs work under the lock, and commits its writes together with the release: exactly once,
     * all or none, and only if the lock is still held. After any exception but the following,
     * nothing was written.
     *
     * @throws OutcomeUnknownException if all writes were executed or none
     * @throws InterruptedException likewise
     * @throws PartialCommitException on the backend `redis`, if a write fails and the others stay
     */
    public <T, E extends Exception> T section(Duration wait, Work<Section, T, E> work)
            throws E, InterruptedException {
        return this.<T, E>call(wait, lock -> {
            Section section = new Section(lock);
            T result = finished(work.apply(section));
            if (section.hasWrites()) {
                section.commit();
            }
            return result;
        });
    }

    boolean isShared() {
        return mode.contains("SHARED");
    }

    boolean hasSeveralPermits() {
        return mode.contains("PERMITS") && !mode.contains("1");
    }

    private LockRequest inMode(String... arguments) {
        require(mode.isEmpty(), "a lock is either shared or has permits: give only one of them");
        return new LockRequest(client, names, List.of(arguments), label, maxHold, reads);
    }

    private LockBusyException busy() throws InterruptedException {
        Deadline deadline = Deadline.after(Call.ATTEMPT_MIN);
        try {
            for (String name : names) {
                Reply holder = client.holderOf(name, deadline);
                if (!holder.isNil()) {
                    String owner = holder.field("owner").raw();
                    return new LockBusyException(name, owner, holder.field("age").integer());
                }
            }
        } catch (WarlockException error) {
            // The lock was busy all the same.
        }
        return new LockBusyException(names.get(0));
    }

    private static <T> T finished(T result) {
        if (result instanceof Future<?> it && !it.isDone() || result instanceof BaseStream) {
            throw new IllegalStateException("the work returns a future or a stream, which would "
                    + "run after the lock is released: finish it before you return");
        }
        return result;
    }

    private static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }
}
