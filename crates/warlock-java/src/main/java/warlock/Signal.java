package warlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;

/** Tells the application of the end of a lock or a session. */
final class Signal {
    /** The outcome of a lock that has lasted. */
    static final String RELEASED = "it was released";

    private CompletableFuture<String> future;
    private volatile String outcome;

    static Thread startDaemon(String name, Runnable job) {
        Thread thread = new Thread(null, job, "warlock-" + name, 0, false);
        thread.setDaemon(true);
        thread.start();
        return thread;
    }

    /** Null until it is set. */
    String outcome() {
        return outcome;
    }

    synchronized CompletionStage<String> stage() {
        if (future == null) {
            future = new CompletableFuture<>();
            if (outcome != null) {
                deliver();
            }
        }
        return future.minimalCompletionStage();
    }

    /** Only the first outcome counts. Without `announces`, the caller must call `deliver`. */
    synchronized void set(String reason, boolean announces) {
        if (outcome == null) {
            outcome = reason;
            if (announces && future != null) {
                // The application's callbacks must delay neither a renewal nor another signal.
                startDaemon("loss", this::deliver);
            }
        }
    }

    /** Runs the application's callbacks in this thread, unless another thread does. */
    void deliver() {
        CompletableFuture<String> wanted;
        synchronized (this) {
            wanted = future;
        }
        if (wanted != null && outcome.equals(RELEASED)) {
            wanted.completeExceptionally(new CancellationException(RELEASED));
        } else if (wanted != null) {
            wanted.complete(outcome);
        }
    }
}
