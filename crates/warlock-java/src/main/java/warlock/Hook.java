package warlock;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import warlock.LockEvent.Kind;

/** Passes events to the application in their order, on a thread that nothing else waits for. */
final class Hook {
    private final Consumer<LockEvent> listener;
    private final Executor thread = new ThreadPoolExecutor(0, 1, 1, TimeUnit.SECONDS,
            new LinkedBlockingQueue<>(), job -> Threads.daemon("events", job));

    Hook(Consumer<LockEvent> listener) {
        this.listener = listener;
    }

    /** Waits until the listener has got all events, for at most a second. */
    void flush() throws InterruptedException {
        CountDownLatch flushed = new CountDownLatch(1);
        thread.execute(flushed::countDown);
        flushed.await(1, TimeUnit.SECONDS);
    }

    private void deliver(LockEvent event) {
        try {
            listener.accept(event);
        } catch (Throwable error) {
            System.getLogger("warlock").log(Level.WARNING, "the hook has failed", error);
        }
    }

    /** Reports the grant of one request, and one end of it. */
    final class Reporter {
        private final long requested = System.nanoTime();
        private long granted;
        private boolean hasEnded;

        synchronized void onGrant(Contender contender) {
            granted = System.nanoTime();
            report(Kind.GRANTED, contender, granted, "");
        }

        /** Reports the end of the grant. The cause is null for a release. */
        synchronized void onEnd(Contender contender, String cause) {
            if (!hasEnded) {
                hasEnded = true;
                Kind kind = cause == null ? Kind.RELEASED : Kind.LOST;
                report(kind, contender, System.nanoTime(), cause == null ? "" : cause);
            }
        }

        private void report(Kind kind, Contender contender, long time, String cause) {
            try {
                LockEvent event = new LockEvent(kind, Arguments.decode(contender.name()),
                        contender.token(), Duration.ofNanos(granted - requested),
                        Duration.ofNanos(time - granted), cause);
                thread.execute(() -> deliver(event));
            } catch (OutOfMemoryError error) {
                // A lost event is better than a lock that is not freed.
            }
        }
    }
}
