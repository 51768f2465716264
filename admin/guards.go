package admin

// weakerNodeAlerts returns the alerts about nodes that are guarded differently, and about their certificates and files.
func (s *MeshState) weakerNodeAlerts() (list []Alert) {
	for _, w := range s.weaknesses {
		list = append(list, Alert{Grave: w.Grave, Kind: "security", Text: w.Text, Next: w.Next})
	}
	return list
}
