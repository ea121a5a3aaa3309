package warlock

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	bulkBytesMax = 512 << 20
	lineBytesMax = 64 << 10
	nestingMax   = 1024
)

var errProtocol = errors.New("the server does not speak the Redis protocol: use the client port")

// A push is a message of RESP3 that answers no command.
type push []any

// Reply is the result of a command.
type Reply struct{ value any }

// IsNil tells whether there is no value, as for a missing key.
func (r Reply) IsNil() bool { return r.value == nil }

// String returns a string as it is, a number in decimal, and nil as the empty string.
func (r Reply) String() string {
	if value, isString := r.value.(string); isString || r.value == nil {
		return value
	}
	return fmt.Sprint(r.value)
}

// Int returns a number, or the number in a string. Nil counts as 0, as it does for INCR.
func (r Reply) Int() (int64, error) {
	if r.value == nil {
		return 0, nil
	}
	return strconv.ParseInt(r.String(), 10, 64)
}

// List returns the elements of an array, and nil for any other reply. A map has its keys and values
// in turn.
func (r Reply) List() (elements []Reply) {
	for _, value := range list(r.value) {
		elements = append(elements, Reply{value})
	}
	return elements
}

// readReply returns nil, a string, an int64, a ServerError, a slice of these, or a push. A map
// becomes a slice of its keys and values in turn.
func readReply(input *bufio.Reader, depth int) (any, error) {
	line, err := input.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, err
	}
	if len(line) < 3 || !bytes.HasSuffix(line, []byte("\r\n")) || depth > nestingMax {
		return nil, errProtocol
	}
	kind, rest := line[0], line[1:len(line)-2]
	switch kind {
	case '+':
		return string(rest), nil
	case '_':
		return nil, nil
	case '-':
		return ServerError(rest), nil
	}
	number, err := strconv.ParseInt(string(rest), 10, 64)
	switch {
	case err != nil || !strings.ContainsRune(":$*%>", rune(kind)):
		return nil, errProtocol
	case kind == ':':
		return number, nil
	case number < 0:
		return nil, nil
	case number > bulkBytesMax:
		return nil, errProtocol
	case kind == '%':
		number *= 2
	case kind == '$' && int(number)+2 <= input.Buffered():
		buffered, _ := input.Peek(int(number))
		value := string(buffered)
		_, err := input.Discard(int(number) + 2)
		return value, err
	case kind == '$':
		// Memory grows with what arrives, and not with what is announced.
		var text bytes.Buffer
		if _, err := io.CopyN(&text, input, number+2); err != nil {
			return nil, err
		}
		return string(text.Bytes()[:number]), nil
	}
	elements := []any{}
	for ; number > 0; number-- {
		element, err := readReply(input, depth+1)
		if err != nil {
			return nil, err
		}
		elements = append(elements, element)
	}
	if kind == '>' {
		return push(elements), nil
	}
	return elements, nil
}

// The next functions return the zero value for a reply of another type.

func list(reply any) []any {
	elements, _ := reply.([]any)
	return elements
}

func element(reply any, index int) any {
	if elements := list(reply); 0 <= index && index < len(elements) {
		return elements[index]
	}
	return nil
}

func text(reply any) string {
	value, _ := reply.(string)
	return value
}

func integer(reply any) int64 {
	value, _ := reply.(int64)
	return value
}

func mapOf(reply any) (fields map[string]any) {
	for pairs := list(reply); len(pairs) >= 2; pairs = pairs[2:] {
		if fields == nil {
			fields = map[string]any{}
		}
		fields[text(pairs[0])] = pairs[1]
	}
	return fields
}

func field(reply any, name string) any {
	for pairs := list(reply); len(pairs) >= 2; pairs = pairs[2:] {
		if text(pairs[0]) == name {
			return pairs[1]
		}
	}
	return nil
}
