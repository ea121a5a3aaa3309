package warlock;

import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/** Wakes one thread, now or at its next wait. */
final class Bell {
    private final Semaphore rings = new Semaphore(0);

    void ring() {
        if (rings.availablePermits() == 0) {
            rings.release();
        }
    }

    void await(long span) throws InterruptedException {
        rings.tryAcquire(span, TimeUnit.MILLISECONDS);
    }
}
