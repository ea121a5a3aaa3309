package warlock;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Splits a credentials file into its settings and sections. No message quotes its lines. */
final class CredentialsFile {
    private static final int BYTES_MAX = 1 << 20;
    private static final Pattern SETTING =
            Pattern.compile("(user|password)\\s*=\\s*(.*)", Pattern.DOTALL);
    private static final Pattern HEADING = Pattern.compile("\\[(ca|certificate|key)]");
    /** OpenSSL writes the subject and the issuer in the form of a setting. */
    private static final Pattern UNKNOWN_SETTING =
            Pattern.compile("(?!(subject|issuer)\\s*=)\\w+\\s*=");

    private CredentialsFile() {}

    /** The values by their names, and the text of the sections by their headings. */
    static Map<String, String> read(Path path) throws IOException {
        Map<String, StringBuilder> parts = new HashMap<>();
        StringBuilder section = null;
        boolean isInBlock = false;
        int number = 0;
        for (String rawLine : text(path).split("\r\n?|\n")) {
            String line = (rawLine.startsWith("\ufeff") ? rawLine.substring(1) : rawLine).strip();
            String position = "line " + ++number + ": ";
            Matcher setting = SETTING.matcher(line);
            boolean isSetting = setting.matches();
            if (line.isEmpty() || line.startsWith("#")) {
                continue;
            } else if (isSetting || HEADING.matcher(line).matches()) {
                String name = isSetting ? setting.group(1) : line;
                var value = new StringBuilder(isSetting ? setting.group(2) : "");
                if (parts.put(name, value) != null) {
                    throw new IOException(position + name + " is repeated: give it once");
                } else if (isSetting && value.isEmpty()) {
                    throw new IOException(position + name + " has no value");
                } else if (!isSetting) {
                    section = value;
                    isInBlock = false;
                }
            } else if (section == null || line.startsWith("[")
                    || !isInBlock && UNKNOWN_SETTING.matcher(line).lookingAt()) {
                throw new IOException(position + "expected user = NAME, password = PASSWORD, "
                        + "[ca], [certificate] or [key]");
            } else {
                section.append(line).append('\n');
                int order = line.lastIndexOf("-----BEGIN ") - line.lastIndexOf("-----END ");
                isInBlock = order == 0 ? isInBlock : order > 0;
            }
        }
        // An empty file is a secret that was not mounted, rather than a wish not to log in.
        if (parts.isEmpty()) {
            throw new IOException("there are no credentials in it");
        }
        Map<String, String> result = new HashMap<>();
        parts.forEach((name, value) -> result.put(name, value.toString()));
        return result;
    }

    private static String text(Path path) throws IOException {
        try (InputStream input = Files.newInputStream(path)) {
            byte[] content = input.readNBytes(BYTES_MAX + 1);
            if (content.length > BYTES_MAX) {
                throw new IOException("it has more than 1 MiB");
            }
            // No UTF-8 begins as a byte order mark of UTF-16 does.
            boolean isWide = content.length > 0 && Byte.toUnsignedInt(content[0]) >= 0xfe;
            var charset = isWide ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8;
            String text = charset.newDecoder().decode(ByteBuffer.wrap(content)).toString();
            if (text.contains("\0")) {
                throw new CharacterCodingException();
            }
            return text;
        } catch (CharacterCodingException error) {
            throw new IOException("it is not in UTF-8", error);
        }
    }
}
