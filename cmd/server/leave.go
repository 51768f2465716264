package server

// sayLeft publishes that the node is being stopped in order. Unlike the goodbye of gossip, that also reaches nodes that start later.
func (s *Server) sayLeft() { s.registry.SetLeft(false) }
