package cli

// Nearest returns the candidate that is most like word, if at most a third of the letters differ.
func Nearest(word string, candidates []string) (string, bool) {
	best, least := "", len(word)/3+1
	for _, c := range candidates {
		if max(len(c)-len(word), len(word)-len(c)) >= least {
			continue // the lengths alone differ too much; skip the expensive comparison
		}
		if d := Distance(word, c); d < least {
			best, least = c, d
		}
	}
	return best, best != ""
}

// Distance returns the edit distance of a and b: the number of bytes to insert, delete, replace or swap with their neighbour.
func Distance(a, b string) int {
	// row[j] is the distance between b[:j] and the part of a that has been read so far.
	var twoRowsUp, rowAbove []int
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		twoRowsUp, rowAbove, row = rowAbove, row, make([]int, len(b)+1)
		row[0] = i + 1
		for j := range len(b) {
			row[j+1] = min(rowAbove[j+1], row[j], rowAbove[j]) + 1 // delete, insert or replace
			if a[i] == b[j] {
				row[j+1] = min(row[j+1], rowAbove[j])
			}
			if swapped := i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j]; swapped {
				row[j+1] = min(row[j+1], twoRowsUp[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
