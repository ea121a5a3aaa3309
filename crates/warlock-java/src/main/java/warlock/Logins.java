package warlock;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** Follows a credentials file, which may be replaced at any time. No message quotes its lines. */
final class Logins {
    private static final int FILE_BYTES_MAX = 1 << 20;
    private static final Pattern SETTING = Pattern.compile("(user|password)\\s*=\\s*(.+)");
    private static final Pattern HEADING = Pattern.compile("\\[(ca|certificate|key)]");
    private static final Pattern KEY = Pattern.compile("-BEGIN PRIVATE KEY-+([^-]+)-+END");

    /** How to enter any node. Without a user or a password, these are empty. */
    record Login(String user, String password, SSLContext tls, boolean hasCa, boolean hasKey) {
        boolean hasProof() {
            return hasKey || !password.isEmpty();
        }

        @Override
        public String toString() {
            return user;
        }
    }

    private final Path path;
    private final Login given;
    private Map<String, String> parts;
    private Login latest;

    Logins(Path path, Login given) {
        this.path = path;
        this.given = given;
        try {
            parts = path == null ? Map.of() : read();
            latest = loginOf(parts);
        } catch (IOException | GeneralSecurityException error) {
            throw new IllegalArgumentException("credentials file " + path + ": " + error, error);
        }
    }

    /** The login from what the file holds now, or else from its last usable version. */
    synchronized Login current() {
        try {
            // A pipe can be read only once.
            Map<String, String> now = path != null && Files.isRegularFile(path) ? read() : parts;
            Login found = now.equals(parts) ? latest : loginOf(now);
            // A file may be half written. That must neither turn TLS off nor change who is trusted.
            boolean isWeaker = latest.tls != null && found.tls == null
                    || latest.hasCa && !found.hasCa || latest.hasProof() && !found.hasProof();
            if (!isWeaker) {
                parts = now;
                latest = found;
            }
            return latest;
        } catch (IOException | GeneralSecurityException error) {
            return latest;
        }
    }

    private Map<String, String> read() throws IOException {
        byte[] content;
        try (InputStream input = Files.newInputStream(path)) {
            content = input.readNBytes(FILE_BYTES_MAX + 1);
        }
        if (content.length > FILE_BYTES_MAX) {
            throw new IOException("it has more than 1 MiB");
        }
        Map<String, String> found = new HashMap<>();
        String section = null;
        String text = new String(content, StandardCharsets.UTF_8).replaceFirst("^\ufeff", "");
        String[] lines = text.split("\n");
        for (int index = 0; index < lines.length; index++) {
            String line = lines[index].strip();
            Matcher setting = SETTING.matcher(line);
            Matcher heading = HEADING.matcher(line);
            if (line.isEmpty() || line.startsWith("#")) {
                continue;
            } else if (setting.matches()) {
                found.put(setting.group(1), setting.group(2));
            } else if (heading.matches()) {
                section = heading.group(1);
                found.put(section, "");
            } else if (section != null && !line.startsWith("[")) {
                found.merge(section, line + "\n", String::concat);
            } else {
                throw new IOException("line " + (index + 1) + ": expected user = NAME, "
                        + "password = PASSWORD, [ca], [certificate] or [key]");
            }
        }
        // An empty file is a secret that was not mounted, rather than a wish not to log in.
        if (found.isEmpty()) {
            throw new IOException("there are no credentials in it");
        }
        return found;
    }

    private Login loginOf(Map<String, String> from) throws IOException, GeneralSecurityException {
        boolean isGiven = !(given.user + given.password).isEmpty();
        String user = isGiven ? given.user : from.getOrDefault("user", "");
        String password = isGiven ? given.password : from.getOrDefault("password", "");
        boolean hasCa = from.containsKey("ca");
        boolean hasKey = from.containsKey("certificate") || from.containsKey("key");
        if (given.tls != null || !hasCa && !hasKey) {
            // A given context may have a certificate, which only the node can tell.
            return new Login(user, password, given.tls, false, given.tls != null);
        }
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        KeyStore authorities = hasCa ? emptyStore() : null;
        for (Certificate it : hasCa ? certificates(from, "ca") : new Certificate[0]) {
            authorities.setCertificateEntry("ca" + authorities.size(), it);
        }
        trust.init(authorities);
        SSLContext tls = SSLContext.getInstance("TLS");
        tls.init(hasKey ? keyManagers(from) : new KeyManager[0], trust.getTrustManagers(), null);
        return new Login(user, password, tls, hasCa, hasKey);
    }

    private static KeyManager[] keyManagers(Map<String, String> from)
            throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(from, "certificate");
        Matcher pem = KEY.matcher(from.getOrDefault("key", from.get("certificate")));
        if (!pem.find()) {
            throw new IOException("[key] must be plain PKCS #8: convert it with `openssl pkey`");
        }
        PrivateKey key;
        try {
            key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(
                    new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1))));
        } catch (IllegalArgumentException error) {
            throw new IOException("[key] is damaged", error);
        }
        // The store stays in memory, but it needs a password.
        char[] password = "warlock".toCharArray();
        KeyStore store = emptyStore();
        store.setKeyEntry("client", key, password, chain);
        KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(store, password);
        return keys.getKeyManagers();
    }

    private static Certificate[] certificates(Map<String, String> from, String section)
            throws IOException, GeneralSecurityException {
        List<Certificate> found = new ArrayList<>();
        Matcher pem = Pattern.compile("-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
                .matcher(from.getOrDefault(section, ""));
        while (pem.find()) {
            InputStream input = new ByteArrayInputStream(Words.bytes(pem.group()));
            found.add(CertificateFactory.getInstance("X.509").generateCertificate(input));
        }
        if (found.isEmpty()) {
            throw new IOException("[" + section + "] holds no certificate in PEM");
        }
        return found.toArray(new Certificate[0]);
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }
}
