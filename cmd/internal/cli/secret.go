package cli

import (
	"fmt"
	"os"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// HideOutput takes the file that the output is redirected to away from other users. A shell creates it readable by all, so call this
// before printing a secret. Some volumes have no modes, and a file may be somebody else's, so a failure is only a warning.
func (std Stdio) HideOutput() {
	if f, ok := unwrapChecked(std.Out).(*os.File); ok {
		if err := files.Hide(f); err != nil {
			fmt.Fprintln(std.Err, "warning: other users may read the secret in the output file:", err)
		}
	}
}
