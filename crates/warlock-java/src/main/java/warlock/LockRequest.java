package warlock;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.stream.BaseStream;
import java.util.stream.Stream;

/**
 * What is asked for. It is immutable, so threads can share it and use it again. Each acquisition
 * has an owner of its own, so locks are not reentrant.
 */
public final class LockRequest {
    private static final int NAMES_MAX = 32;

    final List<String> names;
    final List<String> mode;
    final String label;
    final long maxHold;

    private final Warlock client;

    LockRequest(Warlock client, List<String> names, List<String> mode, String label, long maxHold) {
        this.client = client;
        this.names = names;
        this.mode = mode;
        this.label = label;
        this.maxHold = maxHold;
    }

    /** Takes further names under the same token: all of them, or none. */
    public LockRequest also(String... others) {
        Set<String> all = new LinkedHashSet<>(names);
        Stream.of(others).map(Words::lockName).forEach(all::add);
        require(all.size() <= NAMES_MAX, "a lock has at most 32 names, not " + all.size());
        return new LockRequest(client, List.copyOf(all), mode, label, maxHold);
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
        require(Moment.span(limit) > 0 && !limit.isNegative(), "the longest hold must be above 0");
        return new LockRequest(client, names, mode, label, Moment.span(limit));
    }

    /** Campaigns in the election of the lock's name. Observers see this text while it is held. */
    public LockRequest candidate(String name) {
        return new LockRequest(client, names, mode, Words.label("a candidate", name), maxHold);
    }

    /** Waits in the queue without a limit, also through outages. */
    public Lock await() throws InterruptedException {
        return await(ChronoUnit.FOREVER.getDuration());
    }

    /**
     * Waits in the queue. With zero, there is one try. An interrupt gives up the position.
     *
     * @throws LockBusyException if the lock is not granted in time; it names the holder
     */
    public Lock await(Duration wait) throws InterruptedException {
        Optional<Lock> lock = new Contender(client, this, Moment.span(wait)).acquire();
        if (lock.isEmpty()) {
            throw busy();
        }
        return lock.get();
    }

    /** Takes the lock if it is free. */
    public Optional<Lock> tryAcquire() throws InterruptedException {
        return new Contender(client, this, 0).acquire();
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
            lock.abandon(true);
        }
    }

    /**
     * Runs work under the lock, and commits its writes together with the release: exactly once, in
     * one step, and only if the lock is still held. After any exception but the following, nothing
     * was written.
     *
     * @throws OutcomeUnknownException if all writes were executed or none
     * @throws InterruptedException likewise
     * @throws PartialCommitException if one write has failed, and the others stay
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

    private LockRequest inMode(String... words) {
        require(mode.isEmpty(), "a lock is either shared or has permits: give only one of them");
        return new LockRequest(client, names, List.of(words), label, maxHold);
    }

    private LockBusyException busy() throws InterruptedException {
        try {
            for (String name : names) {
                Reply holder = client.holderOf(name, client.cluster.farewell());
                if (!holder.isNil()) {
                    String owner = holder.field("owner").word();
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
