package warlock;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** Makes a TLS context from the sections of a credentials file. */
final class Pem {
    /** Matches a PEM block. A damaged block or a lone end matches too, so that none is skipped. */
    private static final Pattern BLOCK = Pattern.compile(
            "-----BEGIN ([^-\n]*)(?:-----([^-]*)-----END \\1-----)?|-----END ");
    private static final Pattern CERTIFICATE = Pattern.compile("(X509 |TRUSTED )?CERTIFICATE");

    /** A PEM block. The content is null if the block is not complete. */
    private record Block(String label, String content) {
        byte[] decode() {
            return Base64.getDecoder().decode(content == null ? "" : content.replaceAll("\\s", ""));
        }

        boolean isKey() {
            return label.endsWith("PRIVATE KEY");
        }
    }

    private Pem() {}

    /**
     * Builds the TLS context. A section is null if the file lacks it. Without a CA, the system's
     * CAs are trusted.
     */
    static SSLContext context(String ca, String certificate, String key) throws IOException {
        try {
            KeyStore authorities = null;
            if (ca != null) {
                authorities = emptyStore();
                for (Certificate it : certificates("[ca]", blocks(ca))) {
                    authorities.setCertificateEntry("ca" + authorities.size(), it);
                }
            }
            TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
            trust.init(authorities);
            boolean hasKey = certificate != null || key != null;
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(hasKey ? keyManagers(certificate, key) : new KeyManager[0],
                    trust.getTrustManagers(), null);
            return context;
        } catch (GeneralSecurityException error) {
            throw new IOException("its certificates cannot be used: " + error.getMessage(), error);
        }
    }

    private static KeyManager[] keyManagers(String certificate, String key)
            throws IOException, GeneralSecurityException {
        if (certificate == null) {
            throw new IOException("[key] needs a [certificate]");
        }
        Certificate[] chain = certificates("[certificate]",
                blocks(certificate).stream().filter(it -> !it.isKey()).toList());
        Block block = blocks(key == null ? certificate : key).stream().filter(Block::isKey)
                .findFirst().orElseThrow(() -> new IOException("[certificate] needs a [key]"));
        if (!block.label.equals("PRIVATE KEY")) {
            throw new IOException("[key] must be plain PKCS #8: convert it with `openssl pkey`");
        }
        PrivateKey privateKey;
        try {
            privateKey = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
                    .generatePrivate(new PKCS8EncodedKeySpec(block.decode()));
        } catch (IllegalArgumentException | GeneralSecurityException error) {
            throw new IOException("[key] is damaged, or is not the certificate's", error);
        }
        // The store stays in memory, but it needs a password.
        char[] password = "warlock".toCharArray();
        KeyStore store = emptyStore();
        store.setKeyEntry("client", privateKey, password, chain);
        KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(store, password);
        return keys.getKeyManagers();
    }

    private static List<Block> blocks(String text) {
        List<Block> blocks = new ArrayList<>();
        for (Matcher block = BLOCK.matcher(text); block.find(); ) {
            blocks.add(new Block(block.group(1) == null ? "" : block.group(1), block.group(2)));
        }
        return blocks;
    }

    private static Certificate[] certificates(String section, List<Block> blocks)
            throws IOException {
        if (blocks.isEmpty()) {
            throw new IOException(section + " holds no certificate in PEM");
        }
        Certificate[] certificates = new Certificate[blocks.size()];
        for (int index = 0; index < certificates.length; index++) {
            String problem = section + ": certificate " + (index + 1)
                    + " is damaged, or is no certificate: replace or remove it";
            if (!CERTIFICATE.matcher(blocks.get(index).label).matches()) {
                throw new IOException(problem);
            }
            try {
                // This reads one DER element, and leaves the trust data that may follow it.
                certificates[index] = CertificateFactory.getInstance("X.509")
                        .generateCertificate(new ByteArrayInputStream(blocks.get(index).decode()));
            } catch (IllegalArgumentException | GeneralSecurityException error) {
                throw new IOException(problem, error);
            }
        }
        return certificates;
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }
}
