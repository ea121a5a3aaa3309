package warlock;

import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * Pipelines the requests of many threads, and has no thread of its own.
 *
 * <p>A caller queues its request. Unless another caller is writing, it then writes all that is
 * queued. One of the waiting callers reads, and wakes each of the others when its replies are
 * complete. So a caller that is alone wakes no thread.
 */
final class Connection {
    /** The commands of one caller, which wait for their replies. */
    private static final class Request {
        final long sent = Clock.steady();
        final List<Reply> replies = new ArrayList<>();
        final int count;
        /** Null once the caller has left. The replies are then dropped. */
        Thread caller = Thread.currentThread();
        volatile boolean isAnswered;

        Request(int count) {
            this.count = count;
        }
    }

    final Members.Target target;

    private final Transport transport;
    private final Consumer<Reply> pushes;
    private final Resp decoder = new Resp();
    private final ByteBuffer output = ByteBuffer.allocate(Transport.BUFFER_BYTES).flip();
    /** When the node last sent bytes, or took some from a full socket. */
    private volatile long progress = Clock.steady();
    private volatile Throwable failure;
    /** Whether the socket is full. The reader then writes the rest. */
    private volatile boolean isBlocked;
    private volatile boolean isRetired;

    // The monitor guards these fields.
    private final Deque<Request> unanswered = new ArrayDeque<>();
    private final Deque<ByteBuffer> unsent = new ArrayDeque<>();
    private Thread reader;
    private boolean isWriting;

    Connection(Members.Target target, Transport transport, Consumer<Reply> pushes) {
        this.target = target;
        this.transport = transport;
        this.pushes = pushes;
    }

    /** Sends the commands in one piece. A node that is silent for the timeout fails all callers. */
    List<Reply> exchange(List<List<String>> commands, long timeout)
            throws IOException, InterruptedException {
        ByteBuffer bytes = Resp.encode(commands);
        Request request = new Request(commands.size());
        try {
            enqueue(request, bytes);
            if (!isBlocked) {
                write();
            }
            await(request, timeout);
        } catch (IOException | RuntimeException | Error error) {
            // After an OutOfMemoryError too, replies may no longer match their requests.
            close(error);
            if (!request.isAnswered) {
                throw error;
            }
        } finally {
            leave(request);
        }
        return request.replies;
    }

    /** Receives pushes, or finds that the node has closed the connection while it was idle. */
    void receive(long timeout) {
        try {
            if (becomeReader()) {
                read(timeout);
            }
        } catch (IOException error) {
            close(error);
        } catch (RuntimeException | Error error) {
            close(error);
            throw error;
        } finally {
            leave(null);
        }
    }

    /** Ends the current or the next wait of {@link #receive}. */
    void wakeUp() {
        transport.wakeUp();
    }

    long idleTime() {
        return Clock.steady() - progress;
    }

    boolean isUsable() {
        return failure == null && !isRetired;
    }

    /** Closes the connection once its callers have their replies. */
    void retire() {
        isRetired = true;
        leave(null);
    }

    void close(Throwable cause) {
        synchronized (this) {
            if (failure == null) {
                failure = cause;
            }
            for (Request request : unanswered) {
                LockSupport.unpark(request.caller);
            }
        }
        transport.close();
    }

    private synchronized void enqueue(Request request, ByteBuffer bytes) throws IOException {
        checkOpen();
        try {
            unanswered.add(request);
            unsent.add(bytes);
        } catch (Error error) {
            // No other request may follow one that is in only one of the queues.
            failure = error;
            throw error;
        }
    }

    private void checkOpen() throws IOException {
        if (failure != null) {
            throw failure instanceof IOException it ? it : new IOException(failure);
        }
    }

    private void await(Request request, long timeout) throws IOException, InterruptedException {
        while (!request.isAnswered) {
            checkOpen();
            Threads.checkInterrupt();
            long remaining = remaining(request, timeout);
            if (!becomeReader()) {
                Threads.park(remaining);
            } else if (!request.isAnswered) {
                read(remaining);
            }
            if (remaining <= 0 && remaining(request, timeout) <= 0) {
                throw Transport.silence(timeout);
            }
        }
    }

    private long remaining(Request request, long timeout) {
        return Math.max(request.sent, progress) + timeout - Clock.steady();
    }

    private synchronized boolean becomeReader() {
        if (reader == null) {
            reader = Thread.currentThread();
        }
        return reader == Thread.currentThread();
    }

    /** Hands the reading over to the caller that will wait longest. */
    private void leave(Request request) {
        synchronized (this) {
            if (request != null) {
                request.caller = null;
            }
            if (reader != null && reader != Thread.currentThread()) {
                return;
            }
            reader = null;
            for (var others = unanswered.descendingIterator(); others.hasNext(); ) {
                Thread caller = others.next().caller;
                if (caller != null) {
                    LockSupport.unpark(caller);
                    return;
                }
            }
        }
        if (isRetired) {
            close(new IOException("the client has left it"));
        }
    }

    private void read(long timeout) throws IOException {
        int operations = SelectionKey.OP_READ | (isBlocked ? SelectionKey.OP_WRITE : 0);
        int ready = transport.await(operations, timeout);
        if (ready != 0) {
            progress = Clock.steady();
        }
        if ((ready & SelectionKey.OP_READ) != 0) {
            ByteBuffer input = transport.read();
            for (Reply reply; (reply = decoder.decode(input)) != null; ) {
                if (reply.isPush()) {
                    pushes.accept(reply);
                } else {
                    LockSupport.unpark(deliver(reply));
                }
            }
        }
        if ((ready & SelectionKey.OP_WRITE) != 0) {
            write();
        }
    }

    /** Returns the thread to wake, or null. */
    private synchronized Thread deliver(Reply reply) throws IOException {
        Request request = unanswered.peek();
        if (request == null) {
            throw new ProtocolException("it sent a reply without a request: " + reply);
        }
        request.replies.add(reply);
        if (request.replies.size() < request.count) {
            return null;
        }
        unanswered.remove().isAnswered = true;
        return request.caller == reader ? null : request.caller;
    }

    private void write() throws IOException {
        synchronized (this) {
            if (isWriting) {
                return;
            }
            isWriting = true;
            isBlocked = false;
            fillOutput();
        }
        while (transport.write(output)) {
            synchronized (this) {
                if (unsent.isEmpty()) {
                    isWriting = false;
                    return;
                }
                fillOutput();
            }
        }
        synchronized (this) {
            isWriting = false;
            isBlocked = true;
        }
        transport.wakeUp();
    }

    private void fillOutput() {
        output.compact();
        while (output.hasRemaining() && !unsent.isEmpty()) {
            ByteBuffer next = unsent.element();
            int count = Math.min(output.remaining(), next.remaining());
            output.put(next.array(), next.position(), count);
            if (!next.position(next.position() + count).hasRemaining()) {
                unsent.remove();
            }
        }
        output.flip();
    }
}
