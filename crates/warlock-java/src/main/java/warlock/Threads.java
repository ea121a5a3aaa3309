package warlock;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** Starts and pauses threads. */
final class Threads {
    private Threads() {}

    static Thread daemon(String name, Runnable job) {
        Thread thread = new Thread(null, job, "warlock-".concat(name), 0, false);
        thread.setDaemon(true);
        return thread;
    }

    static Thread startDaemon(String name, Runnable job) {
        Thread thread = daemon(name, job);
        thread.start();
        return thread;
    }

    /** Waits for {@link LockSupport#unpark} or the timeout, and may return earlier. */
    static void park(long timeout) throws InterruptedException {
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(timeout));
        checkInterrupt();
    }

    static void checkInterrupt() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }
}
