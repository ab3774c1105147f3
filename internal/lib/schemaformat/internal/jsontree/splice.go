package jsontree

// Splice returns edited as JSON that keeps as much as it can of original, which Parse has returned for text. Values
// that are equal keep their spelling, and the members of arrays and objects the white space around them.
func Splice(text string, original, edited *Value) []byte {
	dst := appendSpliced([]byte(text[:original.start]), text, original, edited)
	return append(dst, text[original.end:]...)
}

func appendSpliced(dst []byte, text string, original, edited *Value) []byte {
	switch {
	case original.Kind != edited.Kind || original.Text != edited.Text:
		return edited.Append(dst, Style{})
	case len(original.Items) == 0 && len(edited.Items) == 0:
		return append(dst, text[original.start:original.end]...)
	case len(original.Items) == 0 || len(edited.Items) == 0 || original.hasDuplicates:
		return edited.Append(dst, Style{})
	}
	// The text before an item has its comma, name and colon.
	type position struct{ index, gapStart int }
	positions := make(map[*Value]position, len(original.Items))
	end := int(original.start) + 1
	for i, item := range original.Items {
		positions[item] = position{i, end}
		end = int(item.end)
	}
	dst = append(dst, text[original.start])
	for i, item := range edited.Items {
		old := original.Get(item.Key)
		if original.Kind == Array && i < len(original.Items) {
			old = original.Items[i]
		}
		if p, ok := positions[old]; ok && (p.index == 0) == (i == 0) {
			dst = append(dst, text[p.gapStart:old.start]...)
		} else {
			dst = edited.appendItemPrefix(dst, i, item)
		}
		if old == nil {
			dst = item.Append(dst, Style{})
		} else {
			dst = appendSpliced(dst, text, old, item)
		}
	}
	return append(dst, text[end:original.end]...)
}
