package warlock;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;

/** The result of {@link LockRequest#asLock}. */
final class ConcurrentLock implements java.util.concurrent.locks.Lock {
    private final LockRequest request;
    /** The entries of each thread into the lock. A thread without entries has no value. */
    private final ThreadLocal<Deque<Lock>> entries = new ThreadLocal<>();

    ConcurrentLock(LockRequest request) {
        this.request = request;
    }

    @Override
    public void lock() {
        enterUninterruptibly(Deadline.UNLIMITED);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        Threads.checkInterrupt();
        enter(Deadline.UNLIMITED);
    }

    @Override
    public boolean tryLock() {
        return enterUninterruptibly(0);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        Threads.checkInterrupt();
        try {
            return enter(Deadline.milliseconds(Duration.ofNanos(unit.toNanos(time))));
        } catch (LockBusyException nested) {
            return false;
        }
    }

    @Override
    public void unlock() {
        Deque<Lock> own = entries.get();
        if (own == null) {
            throw new IllegalMonitorStateException("this thread has not taken lock "
                    + Arguments.quote(request.names.get(0)) + " through this object");
        }
        Lock lock = own.pop();
        if (own.isEmpty()) {
            entries.remove();
        }
        lock.contender.blocks--;
        lock.close();
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a lock of Warlock has no conditions");
    }

    private boolean enter(long wait) throws InterruptedException {
        Optional<Lock> lock = request.acquisition(wait).run();
        if (lock.isPresent()) {
            if (entries.get() == null) {
                entries.set(new ArrayDeque<>());
            }
            entries.get().push(lock.get());
            lock.get().contender.blocks++;
        }
        return lock.isPresent();
    }

    /** After an interrupt, the thread queues again. */
    private boolean enterUninterruptibly(long wait) {
        boolean isInterrupted = Thread.interrupted();
        try {
            while (true) {
                try {
                    return enter(wait);
                } catch (InterruptedException error) {
                    isInterrupted = true;
                }
            }
        } finally {
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
