package warlock;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.CancelledKeyException;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.ClosedSelectorException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;

/**
 * A TCP connection that never blocks, so an interrupt of one caller does not close it for the
 * others. One thread may read and wait while another writes.
 */
class Transport {
    static final int BUFFER_BYTES = 32 << 10;

    private final ByteBuffer input = ByteBuffer.allocate(BUFFER_BYTES);
    private SocketChannel channel;
    private Selector selector;
    private SelectionKey key;
    private int interest;

    /** The caller closes the transport after a failure. */
    void connect(InetSocketAddress address, long timeout) throws IOException, InterruptedException {
        selector = Selector.open();
        channel = SocketChannel.open();
        channel.configureBlocking(false);
        channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        channel.setOption(StandardSocketOptions.SO_KEEPALIVE, true);
        key = channel.register(selector, 0);
        for (channel.connect(address); !channel.finishConnect(); ) {
            awaitOrFail(SelectionKey.OP_CONNECT, timeout);
        }
    }

    /** The bytes that have arrived. The caller consumes all of them before the next read. */
    ByteBuffer read() throws IOException {
        if (channel.read(input.clear()) < 0) {
            throw new EOFException("it closed the connection");
        }
        return input.flip();
    }

    /** Returns false if the socket is full. The caller then repeats the call when it has space. */
    boolean write(ByteBuffer output) throws IOException {
        if (output.hasRemaining()) {
            channel.write(output);
        }
        return !output.hasRemaining();
    }

    /** Returns those of the operations that are ready: none after a wake-up or the timeout. */
    final int await(int operations, long timeout) throws IOException {
        try {
            if (interest != operations) {
                key.interestOps(operations);
                interest = operations;
            }
            int count = timeout > 0
                    ? selector.select(it -> {}, timeout) : selector.selectNow(it -> {});
            return count == 0 ? 0 : key.readyOps();
        } catch (CancelledKeyException | ClosedSelectorException closed) {
            throw new ClosedChannelException();
        }
    }

    final void awaitOrFail(int operation, long timeout) throws IOException, InterruptedException {
        for (Deadline end = Deadline.after(timeout); await(operation, end.remaining()) == 0; ) {
            Threads.checkInterrupt();
            if (end.hasPassed()) {
                throw silence(timeout);
            }
        }
    }

    /** Ends the current or the next wait. */
    final void wakeUp() {
        selector.wakeup();
    }

    /** Sends no closing alert in TLS, which could block. */
    final void close() {
        try {
            if (channel != null) {
                channel.close();
            }
            if (selector != null) {
                selector.close();
            }
        } catch (IOException error) {
            // The descriptors are free all the same.
        }
    }

    static SocketTimeoutException silence(long timeout) {
        return new SocketTimeoutException("no answer within " + timeout + " ms");
    }
}
