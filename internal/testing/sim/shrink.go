package sim

import "slices"

// Shrink returns a part of a script for which fails is still true. It leaves out steps, many at a time at first, and then arguments, until
// nothing more can go.
func Shrink(script Script, fails func(Script) bool) Script {
	for before := ""; before != script.String(); {
		before = script.String()
		for n := len(script) / 2; n > 0; n /= 2 {
			for end := len(script); end > n; end -= n {
				if less := slices.Delete(slices.Clone(script), end-n, end); fails(less) {
					script = less
				}
			}
		}
		for i := range script {
			for j := len(script[i].Args) - 1; j >= 0; j-- {
				less := slices.Clone(script)
				less[i].Args = slices.Delete(slices.Clone(less[i].Args), j, j+1)
				if !names(script[i].Args[j]) && fails(less) {
					script = less
				}
			}
		}
	}
	return script
}

// names reports whether an argument says what a step is about. A script is easier to read with those.
func names(arg string) bool {
	s := Step{Args: []string{arg}}
	return s.text("node", "")+s.text("topic", "")+s.text("channel", "")+s.text("id", "")+s.text("for", "") != ""
}
