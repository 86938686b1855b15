package kelda

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf16"
)

// decodeText returns the text of a file: UTF-16 if its byte order mark says so, as Windows PowerShell writes it, otherwise UTF-8.
func decodeText(content []byte) string {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(content, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(content, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return string(content)
	}
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	return string(utf16.Decode(units))
}

// trim returns text without the white space and the byte order mark around it.
func trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
}

// entries returns the entries of lists that have commas or line breaks between them.
func entries(lists []string) []string {
	var all []string
	for field := range strings.FieldsFuncSeq(strings.Join(lists, ","), func(r rune) bool { return r == ',' || r == '\n' }) {
		if entry := trim(field); entry != "" {
			all = append(all, entry)
		}
	}
	return all
}
