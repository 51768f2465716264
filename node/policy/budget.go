package policy

// MaxBytes is the setting that limits the bytes of the topics of its pattern together.
const MaxBytes = "max-bytes"

// Budget is a value of MaxBytes. All topics that have it from the same pattern share it.
type Budget struct {
	Pattern string

	// Bytes is the limit on each node. Zero means no limit.
	Bytes int64
}

// Budgets returns all max-bytes limits, each with the pattern of the topics that share it.
func (r Rules) Budgets() (all []Budget) {
	for _, rule := range r {
		if rule.Policy[MaxBytes] == "" {
			continue
		}
		if b := r.ForPattern(rule.Pattern).Budget; b.Bytes > 0 {
			all = append(all, b)
		}
	}
	return all
}
