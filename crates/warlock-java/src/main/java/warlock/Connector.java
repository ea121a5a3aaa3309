package warlock;

import java.io.IOException;
import java.net.ProtocolException;
import java.util.List;
import java.util.function.Consumer;
import javax.net.ssl.SSLException;

/** Opens connections: TLS, the login, and the check that the node belongs to the cluster. */
final class Connector {
    private static final int FEATURE_VERSION = 7;

    final String clientName;
    final Members members;

    private final Logins logins;

    Connector(String clientName, Members members, Logins logins) {
        this.clientName = clientName;
        this.members = members;
        this.logins = logins;
    }

    static List<String> hello(int protocol) {
        return Arguments.join("HELLO", protocol, "IDENTIFY", "warlock-java");
    }

    /**
     * Opens a connection. Throws {@link RejectedException} if another attempt at this node cannot
     * succeed.
     */
    Connection open(Members.Target target, int protocol, Consumer<Reply> pushes, long timeout)
            throws IOException, InterruptedException {
        boolean isLoginCurrent = logins.refresh();
        Login login = logins.current();
        Transport transport = login.tls() == null
                ? new Transport() : new TlsTransport(login.tls(), target.node());
        boolean isOpen = false;
        try {
            Connection connection = new Connection(target, transport, pushes);
            try {
                transport.connect(target.address(), timeout);
                logIn(connection, login, protocol, timeout);
            } catch (ProtocolException error) {
                throw new RejectedException(target.node() + ": " + error.getMessage(), error);
            } catch (SSLException error) {
                throw tlsFailure(target.node(), error);
            }
            isOpen = true;
            return connection;
        } catch (RejectedException error) {
            if (isLoginCurrent) {
                throw error;
            }
            throw new IOException(
                    "the credentials file is still being read; " + error.getMessage(), error);
        } finally {
            if (!isOpen) {
                transport.close();
            }
        }
    }

    /** Checks a reply to HELLO, and learns the members from it. */
    void admit(Node node, Reply hello) throws IOException {
        if (hello.field("cluster_id").raw().isEmpty()) {
            throw new IOException(hello.isError() ? hello.text() : "it has not joined a cluster");
        } else if (hello.field("feature_version").integer() < FEATURE_VERSION) {
            throw new RejectedException(node + ": this library needs Warlock 0.7.0 (feature "
                    + "version 7) on all nodes; finish the upgrade, and check it with "
                    + "`warlock-admin upgrade status`", null);
        }
        members.admit(node, hello, logins.current().exposesPassword());
    }

    private void logIn(Connection connection, Login login, int protocol, long timeout)
            throws IOException, InterruptedException {
        Node node = connection.target.node();
        String user = Arguments.encode(login.user());
        List<String> greeting = Arguments.join(hello(protocol), "SETNAME", clientName);
        if (!login.password().isEmpty() || !user.isEmpty() && !login.hasKey()) {
            String password = Arguments.encode(login.password());
            greeting.addAll(List.of("AUTH", user.isEmpty() ? "default" : user, password));
        }
        Reply hello = connection.exchange(List.of(greeting), timeout).get(0);
        if (hello.hasCode(Reply.DENIALS)) {
            String advice = hello.hasCode("NOAUTH") ? " needs credentials: " : ": ";
            throw new RejectedException(
                    node + advice + hello.text(), new ServerException(hello.text()));
        } else if (hello.hasCode("ERR", "NOPROTO") && staysOpen(connection, timeout)) {
            throw new RejectedException(node + " is not a node of Warlock: " + hello.text(), null);
        } else if (!hello.isError() && !user.isEmpty() && !user.equals(hello.field("user").raw())) {
            throw new RejectedException("the client certificate does not log in the user: check "
                    + "that the user is on, and that tls-auth-clients-user is CN", null);
        }
        admit(node, hello);
    }

    /** A node with too many clients closes the connection after its error, and Redis does not. */
    private static boolean staysOpen(Connection connection, long timeout)
            throws InterruptedException {
        try {
            connection.exchange(List.of(List.of("PING")), timeout);
            return true;
        } catch (IOException closed) {
            return false;
        }
    }

    private static RejectedException tlsFailure(Node node, SSLException error) throws IOException {
        // The JDK tells the code of a TLS alert only in the message.
        if (String.valueOf(error.getMessage()).contains("access_denied")) {
            // A node that has just started gets its certificate in a moment.
            throw new IOException(
                    "it has no certificate yet; check that the cluster has TLS", error);
        }
        return new RejectedException("TLS with " + node + " fails; check that the cluster has "
                + "TLS, the CA, and the client certificate: " + error.getMessage(), error);
    }
}
