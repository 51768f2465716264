package metrics

import "io"

// WriteLog writes the metrics of the log, which belongs to the process and not to a node.
func WriteLog(w io.Writer, dropped uint64) error {
	s := newScrape()
	s.log(dropped)
	return s.write(w)
}

func (s *scrape) log(dropped uint64) {
	counter(s, "log_lines_dropped_total", "Log lines that were lost, because the log's reader was behind or gone.",
		dropped)
}
