package jsontext

// SomePaths returns the first paths of an object, such as user and user.name, for suggestions.
func SomePaths(object []byte) []string { return appendPaths(nil, "", object) }

func appendPaths(paths []string, prefix string, object []byte) []string {
	const maxPaths, maxLength = 200, 100
	for members, _ := NewMembers(object); len(paths) < maxPaths && members.Next(); {
		if len(prefix)+len(members.Name) < maxLength {
			path := prefix + string(members.Name)
			paths = appendPaths(append(paths, path), path+".", members.Value)
		}
	}

	return paths
}
