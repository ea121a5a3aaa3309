package warlock;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.BaseStream;
import java.util.stream.Stream;

/**
 * Describes a lock. A request is immutable, so threads can share it and use it again. Each
 * acquisition has an owner of its own, unless it is {@link #reentrant}.
 */
public final class LockRequest {
    private static final int NAMES_MAX = 32;
    private static final int READS_MAX = 16;
    private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

    final List<String> names;
    final List<String> mode;
    final String label;
    final long maxHold;
    final List<String> reads;
    final boolean isReentrant;
    /** The period of a job, or 0 for an ordinary lock. */
    final long period;

    private final Warlock client;

    LockRequest(Warlock client, List<String> names, List<String> mode, String label, long maxHold,
            List<String> reads, boolean isReentrant, long period) {
        this.client = client;
        this.names = names;
        this.mode = mode;
        this.label = label;
        this.maxHold = maxHold;
        this.reads = reads;
        this.isReentrant = isReentrant;
        this.period = period;
    }

    /** Takes further names under the same token: all of them, or none. */
    public LockRequest also(String... others) {
        Set<String> all = new LinkedHashSet<>(names);
        Stream.of(others).map(Arguments::lockName).forEach(all::add);
        require(all.size() <= NAMES_MAX, "a lock has at most 32 names, not " + all.size());
        return copy(List.copyOf(all), mode, label, maxHold, reads);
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
        return copy(names, mode, label, Deadline.milliseconds(limit), reads);
    }

    /** Campaigns in the election of the lock's name. Observers see this text while it is held. */
    public LockRequest candidate(String name) {
        String candidate = Arguments.label("a candidate", name);
        return copy(names, mode, candidate, maxHold, reads);
    }

    /** Requests the values of string keys with the grant. Their first GET needs no round trip. */
    public LockRequest reads(String... keys) {
        List<String> all = new ArrayList<>(reads);
        for (String key : keys) {
            all.add(Arguments.encode(key));
        }
        require(all.size() <= READS_MAX, "a lock reads at most 16 keys with its grant");
        return copy(names, mode, label, maxHold, all);
    }

    /**
     * Lets a thread that has taken this lock enter it again at once, with the same names and mode.
     * The entries share one grant, which ends with the last. A section cannot be reentrant.
     */
    public LockRequest reentrant() {
        return new LockRequest(client, names, mode, label, maxHold, reads, true, period);
    }

    /**
     * Adapts this lock for code that expects the JDK's interface. The result is reentrant, belongs
     * to the thread, and has no conditions. Its {@code unlock} throws {@link LockLostException}
     * after a loss.
     */
    public java.util.concurrent.locks.Lock asLock() {
        return new ConcurrentLock(reentrant());
    }

    /** Waits in the queue without a limit, also through outages. */
    public Lock await() throws InterruptedException {
        return await(FOREVER);
    }

    /**
     * Waits in the queue. With zero, there is one try. An interrupt gives up the position.
     *
     * @throws LockBusyException if the lock is not granted in time; it names the holder
     * @throws UnavailableException if no node answers within the wait, or else within a second
     * @throws IllegalStateException without a limit, if the thread is sure to wait for itself
     */
    public Lock await(Duration wait) throws InterruptedException {
        Optional<Lock> lock = acquisition(Deadline.milliseconds(wait)).run();
        if (lock.isEmpty()) {
            throw busy();
        }
        return lock.get();
    }

    /** Takes the lock if it is free. */
    public Optional<Lock> tryAcquire() throws InterruptedException {
        return acquisition(0).run();
    }

    /**
     * Runs work under the lock. If it throws, {@link Lock#lost} completes before the lock is freed.
     *
     * @throws LockLostException if the lock has not lasted
     */
    public <T, E extends Exception> T call(Duration wait, Work<Lock, T, E> work)
            throws E, InterruptedException {
        return runUnder(await(wait), work);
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
        requireOwnGrant();
        Work<Lock, T, E> section = inSection(work);
        return runUnder(await(wait), section);
    }

    /** Runs a job like {@link #once(Duration, Duration, Work)}, without a limit on the wait. */
    public <E extends Exception> boolean once(Duration period, Work<Section, ?, E> work)
            throws E, InterruptedException {
        return once(period, FOREVER, work);
    }

    /**
     * Runs work as a {@link #section}, unless a run that has succeeded was granted the lock less
     * than the period ago. Returns whether this caller has done the work.
     *
     * <p>A caller waits for a run that is under way, and skips if that succeeds. If it fails or its
     * process dies, one of the waiters runs. Choose a period that is shorter than the interval of
     * the schedule. The lock must be exclusive, and have one name.
     */
    public <E extends Exception> boolean once(
            Duration period, Duration wait, Work<Section, ?, E> work)
            throws E, InterruptedException {
        requireOwnGrant();
        require(mode.isEmpty() && names.size() == 1,
                "a job has one exclusive lock: leave out shared, permits and also");
        require(period.compareTo(Duration.ofMillis(1)) >= 0
                && period.compareTo(Duration.ofMillis(Deadline.UNLIMITED)) <= 0,
                "the period must be from 1 ms to ten years");
        LockRequest job = new LockRequest(
                client, names, mode, label, maxHold, reads, false, Deadline.milliseconds(period));
        Work<Lock, Object, E> section = job.inSection(it -> succeeded(work.apply(it)));
        Acquisition acquisition = job.acquisition(Deadline.milliseconds(wait));
        Optional<Lock> lock = acquisition.run();
        if (lock.isPresent()) {
            runUnder(lock.get(), section);
        } else if (!acquisition.isDone()) {
            throw busy();
        }
        return lock.isPresent();
    }

    Acquisition acquisition(long wait) {
        return new Acquisition(client, this, wait);
    }

    boolean isShared() {
        return mode.contains("SHARED");
    }

    boolean hasSeveralPermits() {
        return permits() > 1;
    }

    /** The permits of a semaphore, or 0 for any other lock. */
    int permits() {
        return mode.contains("PERMITS") ? Integer.parseInt(mode.get(1)) : 0;
    }

    /** Whether the two can never hold the same name together. */
    boolean excludes(LockRequest other) {
        boolean areSemaphores = permits() > 0 && other.permits() > 0
                && (hasSeveralPermits() || other.hasSeveralPermits());
        return !areSemaphores && !(isShared() && other.isShared());
    }

    boolean isSameLock(LockRequest other) {
        return mode.equals(other.mode) && label.equals(other.label)
                && names.size() == other.names.size() && names.containsAll(other.names);
    }

    private LockRequest copy(List<String> newNames, List<String> newMode, String newLabel,
            long newMaxHold, List<String> newReads) {
        return new LockRequest(
                client, newNames, newMode, newLabel, newMaxHold, newReads, isReentrant, period);
    }

    private void requireOwnGrant() {
        require(!isReentrant, "a section cannot be reentrant, because its commit frees the lock");
    }

    private static <T, E extends Exception> T runUnder(Lock lock, Work<Lock, T, E> work)
            throws E, InterruptedException {
        lock.contender.blocks++;
        try {
            T result = finished(work.apply(lock));
            lock.close();
            return result;
        } finally {
            lock.contender.blocks--;
            lock.abandon();
        }
    }

    private <T, E extends Exception> Work<Lock, T, E> inSection(Work<Section, T, E> work) {
        return lock -> {
            Section section = new Section(lock);
            T result = finished(work.apply(section));
            if (section.hasWrites() || period > 0) {
                section.commit();
            }
            return result;
        };
    }

    private LockRequest inMode(String... arguments) {
        require(mode.isEmpty(), "a lock is either shared or has permits: give only one of them");
        return copy(names, List.of(arguments), label, maxHold, reads);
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

    /** Checks the result of a job's work. A future that has failed is not a success. */
    private static Object succeeded(Object result) throws InterruptedException {
        try {
            return finished(result) instanceof Future<?> it ? it.get() : result;
        } catch (ExecutionException error) {
            throw new IllegalStateException("the future of the work has failed", error.getCause());
        }
    }

    private static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }
}
