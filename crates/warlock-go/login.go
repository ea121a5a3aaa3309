package warlock

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
)

const fileBytesMax = 1 << 20

var (
	settingLine = regexp.MustCompile(`^(user|password)\s*=\s*(.+)$`)
	headingLine = regexp.MustCompile(`^\[(ca|certificate|key)]$`)
)

// A login says how to enter any node.
type login struct {
	user, password string
	tls            *tls.Config
}

func (l login) hasCA() bool { return l.tls != nil && l.tls.RootCAs != nil }

func (l login) hasCertificate() bool {
	return l.tls != nil && (len(l.tls.Certificates) > 0 || l.tls.GetClientCertificate != nil)
}

func (l login) hasProof() bool { return l.password != "" || l.hasCertificate() }

// logins follows a credentials file, which may be replaced at any time.
type logins struct {
	path   string
	given  login
	mutex  sync.Mutex
	latest login
}

func newLogins(path string, given login) (*logins, error) {
	l := &logins{given: given, latest: given}
	if path == "" {
		return l, nil
	}
	var err error
	if l.path, err = filepath.Abs(path); err == nil {
		l.latest, err = l.read()
	}
	if err != nil {
		return nil, fail(ErrInvalid, err, "credentials file %s: %v", path, err)
	}
	return l, nil
}

// current returns the login from what the file holds now, or else from its last usable version.
func (l *logins) current() login {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	// A pipe can be read only once.
	if info, err := os.Stat(l.path); err != nil || !info.Mode().IsRegular() {
		return l.latest
	}
	// A file may be half written. That must neither turn TLS off nor change who is trusted.
	found, err := l.read()
	old := l.latest
	isWeaker := old.tls != nil && found.tls == nil || old.hasCA() && !found.hasCA() ||
		old.hasProof() && !found.hasProof()
	if err == nil && !isWeaker {
		l.latest = found
	}
	return l.latest
}

func (l *logins) read() (login, error) {
	file, err := os.Open(l.path)
	if err != nil {
		return login{}, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err != nil {
		return login{}, err
	}
	if len(content) > fileBytesMax {
		return login{}, errors.New("it has more than 1 MiB")
	}
	parts, err := parseCredentials(string(content))
	if err != nil {
		return login{}, err
	}
	found := l.given
	if found.user == "" && found.password == "" {
		found.user, found.password = parts["user"], parts["password"]
	}
	if found.tls == nil {
		found.tls, err = tlsOf(parts)
	}
	return found, err
}

// parseCredentials quotes no line in its errors, because any may hold a password.
func parseCredentials(content string) (map[string]string, error) {
	parts, section := map[string]string{}, ""
	for index, line := range strings.Split(strings.TrimPrefix(content, "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if setting := settingLine.FindStringSubmatch(line); setting != nil {
			parts[setting[1]] = setting[2]
		} else if heading := headingLine.FindStringSubmatch(line); heading != nil {
			section = heading[1]
			parts[section] = "\n"
		} else if section != "" && line[0] != '[' {
			parts[section] += line + "\n"
		} else {
			expected := "user = NAME, password = PASSWORD, [ca], [certificate] or [key]"
			return nil, fmt.Errorf("line %d: expected %s", index+1, expected)
		}
	}
	// An empty file is a secret that was not mounted, rather than a wish not to log in.
	if len(parts) == 0 {
		return nil, errors.New("there are no credentials in it")
	}
	return parts, nil
}

func tlsOf(parts map[string]string) (*tls.Config, error) {
	ca, pair := parts["ca"], []byte(parts["certificate"]+parts["key"])
	if ca == "" && len(pair) == 0 {
		return nil, nil
	}
	config := &tls.Config{}
	if ca != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, errors.New("[ca] holds no certificate in PEM")
		}
	}
	if len(pair) > 0 {
		certificate, err := tls.X509KeyPair(pair, pair)
		if err != nil {
			return nil, fmt.Errorf("give a client certificate and its key, in plain PEM: %w", err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}
