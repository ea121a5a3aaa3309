package warlock;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.security.cert.CertificateParsingException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLPeerUnverifiedException;

/** A connection under TLS. */
final class TlsTransport extends Transport {
    /** The type of a DNS name among the alternative names of a certificate. */
    private static final Integer DNS_NAME = 2;

    private final String host;
    private final SSLEngine engine;
    /** The inputs hold one read from the socket, after the start of a record from the last one. */
    private final ByteBuffer encryptedInput = ByteBuffer.allocate(3 * BUFFER_BYTES);
    private final ByteBuffer plainInput = ByteBuffer.allocate(4 * BUFFER_BYTES);
    private final ByteBuffer encryptedOutput = ByteBuffer.allocate(2 * BUFFER_BYTES).flip();

    TlsTransport(SSLContext context, Node node) {
        host = node.host().replaceFirst("\\.$", "");
        engine = context.createSSLEngine(host, node.port());
        engine.setUseClientMode(true);
        SSLParameters parameters = engine.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm(isCheckedByJdk() ? "HTTPS" : null);
        engine.setSSLParameters(parameters);
    }

    @Override
    void connect(InetSocketAddress address, long timeout) throws IOException, InterruptedException {
        super.connect(address, timeout);
        engine.beginHandshake();
        while (true) {
            switch (engine.getHandshakeStatus()) {
                case NEED_TASK -> engine.getDelegatedTask().run();
                case NEED_WRAP -> {
                    wrap(ByteBuffer.allocate(0));
                    while (!super.write(encryptedOutput)) {
                        awaitOrFail(SelectionKey.OP_WRITE, timeout);
                    }
                }
                case NEED_UNWRAP -> {
                    if (!unwrap()) {
                        awaitOrFail(SelectionKey.OP_READ, timeout);
                        encryptedInput.put(super.read());
                    }
                }
                default -> {
                    checkName();
                    return;
                }
            }
        }
    }

    @Override
    ByteBuffer read() throws IOException {
        encryptedInput.put(super.read());
        plainInput.clear();
        while (unwrap()) {
            for (Runnable task; (task = engine.getDelegatedTask()) != null; ) {
                task.run();
            }
        }
        return plainInput.flip();
    }

    @Override
    boolean write(ByteBuffer output) throws IOException {
        while (super.write(encryptedOutput)) {
            if (!output.hasRemaining()) {
                return true;
            }
            wrap(output);
        }
        return false;
    }

    /** Whether a name in a certificate covers the host. A wildcard stands for the first label. */
    static boolean covers(String name, String host) {
        int dot = host.indexOf('.');
        return name.equalsIgnoreCase(host)
                || dot > 0 && name.equalsIgnoreCase("*" + host.substring(dot));
    }

    /** The JDK refuses every host name with an underscore, as Docker Compose makes them. */
    private boolean isCheckedByJdk() {
        return !host.contains("_");
    }

    private void checkName() throws SSLException {
        if (isCheckedByJdk()) {
            return;
        }
        Collection<List<?>> names;
        try {
            var certificate = (X509Certificate) engine.getSession().getPeerCertificates()[0];
            names = certificate.getSubjectAlternativeNames();
        } catch (CertificateParsingException error) {
            throw new SSLException(error);
        }
        if (names == null || names.stream()
                .noneMatch(it -> DNS_NAME.equals(it.get(0)) && covers((String) it.get(1), host))) {
            throw new SSLPeerUnverifiedException("its certificate is not for the name " + host);
        }
    }

    private void wrap(ByteBuffer output) throws IOException {
        SSLEngineResult result = engine.wrap(output, encryptedOutput.clear());
        encryptedOutput.flip();
        if (result.getStatus() != SSLEngineResult.Status.OK) {
            throw new IOException("it closed the connection");
        }
    }

    /** Decrypts one record. Returns false if no complete record has arrived. */
    private boolean unwrap() throws IOException {
        SSLEngineResult result = engine.unwrap(encryptedInput.flip(), plainInput);
        encryptedInput.compact();
        if (result.getStatus() == SSLEngineResult.Status.CLOSED && plainInput.position() == 0) {
            throw new IOException("it closed the connection");
        }
        return result.bytesConsumed() > 0;
    }
}
