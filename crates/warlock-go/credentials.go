package warlock

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	fileBytesMax = 1 << 20
	// readTimeout is how long a connection waits for the file before it uses the last good version.
	readTimeout = 200 * time.Millisecond
)

var (
	settingLine = regexp.MustCompile(`^(\w+)\s*=\s*(.*)$`)
	headingLine = regexp.MustCompile(`^\[(ca|certificate|key)]$`)
)

// A login holds the credentials and TLS settings for any node.
type login struct {
	user, password string
	tls            *tls.Config
}

func (l login) hasCA() bool { return l.tls != nil && l.tls.RootCAs != nil }

func (l login) hasCertificate() bool {
	return l.tls != nil && (len(l.tls.Certificates) > 0 || l.tls.GetClientCertificate != nil)
}

func (l login) hasProof() bool { return l.password != "" || l.hasCertificate() }

// credentials follows a credentials file, which may be replaced at any time.
type credentials struct {
	path   string // Empty without a file.
	given  login  // The options of Connect, which take precedence.
	latest cache[login]
}

func newCredentials(path *string, given login) (c *credentials, err error) {
	c = &credentials{given: given}
	c.latest.value, c.latest.load = given, c.reload
	if path == nil {
		return c, nil
	} else if *path == "" {
		return nil, invalid("the path of the credentials file is empty: " +
			"give a path, or leave WithCredentials out")
	}
	if c.path, err = filepath.Abs(*path); err == nil {
		c.latest.value, err = c.read()
	}
	if err != nil {
		return nil, fail(ErrInvalid, err, "credentials file %s: %v", *path, err)
	}
	return c, nil
}

// current returns the login from what the file holds now. If the file is slow or unusable, the
// result is its last good version.
func (c *credentials) current(ctx context.Context) login {
	if c.path != "" {
		loaded, began := c.latest.refresh(0)
		pause(ctx, readTimeout-time.Since(began), loaded)
	}
	login, _ := c.latest.get()
	return login
}

func (c *credentials) reload(old login) (login, error) {
	// A pipe can be read only once.
	if info, err := os.Stat(c.path); err != nil || !info.Mode().IsRegular() {
		return old, err
	}
	// A file may be half written, which must neither turn TLS off nor change who is trusted.
	found, err := c.read()
	if old.tls != nil && found.tls == nil || old.hasCA() && !found.hasCA() ||
		old.hasProof() && !found.hasProof() {
		return old, err
	}
	return found, err
}

func (c *credentials) read() (login, error) {
	file, err := os.Open(c.path)
	if err != nil {
		return login{}, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err != nil {
		return login{}, err
	} else if len(content) > fileBytesMax {
		return login{}, errors.New("it has more than 1 MiB")
	}
	text := decodeText(content)
	if !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
		return login{}, errors.New("it is not text in UTF-8; certificates and keys must be PEM")
	}
	parts, err := parseCredentials(text)
	if err != nil {
		return login{}, err
	}
	found := c.given
	if found.user == "" && found.password == "" {
		found.user, found.password = parts["user"], parts["password"]
	}
	if found.tls == nil {
		found.tls, err = tlsOf(parts)
	}
	return found, err
}

// decodeText returns the content with Unix line ends. UTF-16 with a byte order mark becomes UTF-8.
func decodeText(content []byte) string {
	text := string(content)
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(content) >= 2 && order.Uint16(content) == 0xfeff {
			units := make([]uint16, len(content)/2)
			for index := range units {
				units[index] = order.Uint16(content[2*index:])
			}
			text = string(utf16.Decode(units))
		}
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}

// parseCredentials returns the settings and sections by name. No error quotes a line, because any
// line may hold a password.
func parseCredentials(content string) (map[string]string, error) {
	lines, section, isInBlock := map[string][]string{}, "", false
	for index, line := range strings.Split(content, "\n") {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
		name, value := "", ""
		if match := settingLine.FindStringSubmatch(line); match != nil {
			name, value = match[1], match[2]
		}
		isSetting, heading := name == "user" || name == "password", headingLine.FindStringSubmatch(line)
		// The padding of base64 looks like a setting, and so do two lines that OpenSSL prints.
		isPEM := isInBlock || name == "" || name == "subject" || name == "issuer"
		switch {
		case line == "" || line[0] == '#':
		case isSetting && value == "":
			return nil, fmt.Errorf("line %d: the %s has no value", index+1, name)
		case isSetting && lines[name] != nil, heading != nil && lines[heading[1]] != nil:
			return nil, fmt.Errorf("line %d repeats a setting or a section: give each once", index+1)
		case isSetting:
			lines[name] = []string{value}
		case heading != nil:
			section, isInBlock = heading[1], false
			lines[section] = []string{}
		case section != "" && isPEM && !(line[0] == '[' && strings.HasSuffix(line, "]")):
			lines[section] = append(lines[section], line)
			begin, end := strings.LastIndex(line, pemBegin), strings.LastIndex(line, pemEnd)
			isInBlock = begin > end || isInBlock && end < 0
		default:
			expected := "user = NAME, password = PASSWORD, [ca], [certificate] or [key]"
			return nil, fmt.Errorf("line %d: expected %s", index+1, expected)
		}
	}
	// An empty file is a secret that was not mounted, rather than a wish not to log in.
	if len(lines) == 0 {
		return nil, errors.New("there are no credentials in it")
	}
	parts := map[string]string{}
	for name, values := range lines {
		if parts[name] = strings.Join(values, "\n"); len(values) == 0 {
			return nil, fmt.Errorf("the section [%s] is empty", name)
		}
	}
	return parts, nil
}
