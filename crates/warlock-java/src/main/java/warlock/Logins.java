package warlock;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Security;
import java.util.Map;

/** Joins the builder's login with a credentials file, which may be replaced at any time. */
final class Logins {
    private final Path path;
    private final Login given;
    private final Cached<Login> latest;
    /** The content of the file that `latest` was made from. */
    private volatile Map<String, String> parts;

    /** Creates the logins. The path is null without a file. */
    Logins(Path path, Login given) {
        this.path = path;
        this.given = given;
        try {
            parts = path == null ? Map.of() : CredentialsFile.read(path);
            latest = new Cached<>(loginOf(parts), this::reread);
        } catch (IOException error) {
            String reason = error.getClass() == IOException.class ? error.getMessage() : "" + error;
            throw new IllegalArgumentException("credentials file " + path + ": " + reason, error);
        }
    }

    /** The login from the last usable version of the file. */
    Login current() {
        return latest.value();
    }

    /** Reads the file again. Returns false if that takes long, and goes on in the background. */
    boolean refresh() throws InterruptedException {
        return path == null || latest.awaitRefresh();
    }

    private Login reread() throws IOException {
        // A pipe can be read only once.
        Map<String, String> found = Files.isRegularFile(path) ? CredentialsFile.read(path) : parts;
        Login login = found.equals(parts) ? current() : loginOf(found);
        // A file may be half written. That must neither turn TLS off nor change who is trusted.
        if (login.isWeakerThan(current())) {
            return current();
        }
        parts = found;
        return login;
    }

    private Login loginOf(Map<String, String> from) throws IOException {
        boolean isGiven = !given.user().isEmpty() || !given.password().isEmpty();
        String user = isGiven ? given.user() : from.getOrDefault("user", "");
        String password = isGiven ? given.password() : from.getOrDefault("password", "");
        boolean hasCa = from.containsKey("[ca]");
        boolean hasKey = from.containsKey("[certificate]") || from.containsKey("[key]");
        if (given.tls() == null && !hasCa && !hasKey) {
            return new Login(user, password, null, false, false);
        } else if (Security.getProviders("KeyAgreement.ECDH") == null) {
            throw new IllegalArgumentException("TLS needs elliptic curves, which Java before "
                    + "version 22 has in the module jdk.crypto.ec: add that module to the runtime");
        } else if (given.tls() != null) {
            // A given context may have a certificate, which only the node can tell.
            return new Login(user, password, given.tls(), false, true);
        }
        return new Login(user, password,
                Pem.context(from.get("[ca]"), from.get("[certificate]"), from.get("[key]")),
                hasCa, hasKey);
    }
}
