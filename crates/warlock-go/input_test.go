package warlock

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRepliesHaveLimits(t *testing.T) {
	read := func(input string) error {
		return second(readReply(bufio.NewReaderSize(strings.NewReader(input), lineBytesMax), 0))
	}
	expect(t, read(strings.Repeat("*1\r\n", nestingMax)+":1\r\n"), nil)
	for _, input := range []string{
		strings.Repeat("*1\r\n", nestingMax+1) + ":1\r\n", "+" + strings.Repeat("a", lineBytesMax),
		"$" + decimal(bulkBytesMax+1) + "\r\n", "HTTP/1.1 400\r\n", "\r\n",
	} {
		expect(t, read(input), errProtocol)
	}
}

func TestADamagedFileKeepsItsLastGoodVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "credentials")
	write := func(content string) { must(0, os.WriteFile(path, []byte(content), 0o600)) }
	write("user = app\r\npassword = old\r\n")
	logins := must(newLogins(path, login{}))
	for _, content := range []string{"", "user = app", "secret", "password = x\n[ca]\n-----BEG"} {
		write(content)
		equal(t, logins.current().password, "old")
	}
	err := second(newLogins(path, login{}))
	expect(t, err, ErrInvalid)
	write("password = new")
	equal(t, logins.current().password, "new")
}

func TestAPasswordForLoopbackStaysThere(t *testing.T) {
	equal(t, isUsable("10.0.0.1:1", "127.0.0.1:1", login{password: "secret"}), false)
	equal(t, isUsable("10.0.0.1:1", "127.0.0.1:1", login{}), true)
	equal(t, isUsable("127.0.0.1:1", "10.0.0.1:1", login{}), false)
	equal(t, isUsable("0.0.0.0:1", "10.0.0.1:1", login{}), false)
}
