package jsontext

import "fmt"

// Place describes where Check found a problem, such as `byte 9, in field "price"`.
func Place(text []byte, at int) string {
	members, _ := NewMembers(text)
	for members.Next() {
		members.Name = nil
	}

	// Next keeps the name of a member whose value it can't read, but it passes some earlier problems.
	if members.Name == nil || at <= members.at {
		return fmt.Sprintf("byte %d", at)
	}

	return fmt.Sprintf("byte %d, in field %.100q", at, AppendUnescaped(nil, members.Name))
}
