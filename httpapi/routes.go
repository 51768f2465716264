package httpapi

import "slices"

// Routes returns the method and path of every route, such as "POST /pub". The handler that NewLookupd returns has this method too.
func (r *router) Routes() []string { return slices.Clone(r.routes) }

// Routes returns the method and path of every route.
func (a *Nsqd) Routes() []string { return a.routes.Routes() }
