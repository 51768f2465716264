package admin

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// MeshCheck judges the answer of /mesh, as nsqmesh mesh --check does.
type MeshCheck struct{ *api.Mesh }

// Alive counts the members that are alive and not stopping, and those of them that are not sidecars.
func (r MeshCheck) Alive() (all, permanent int) {
	for _, m := range r.Members {
		if m.Status != "alive" || m.Stopping {
			continue
		}
		all++
		if !m.Sidecar {
			permanent++
		}
	}
	return all, permanent
}

// Check returns an error if the mesh is unhealthy, or has fewer than expect live members. If expect is set and that
// many permanent nodes are alive, further ones may be lost. Sidecars count towards expect only while no permanent node
// is absent.
func (r MeshCheck) Check(expect int) error { return r.check(expect, standing.FailsCheck) }

// CheckStrictly is like Check, but treats a stopped member like a dead one, because its disk cannot be checked.
func (r MeshCheck) CheckStrictly(expect int) error { return r.check(expect, standing.FailsStrictCheck) }

// check performs the check that absent members fail if they have the effect fails.
func (r MeshCheck) check(expect int, fails standing.Effects) error {
	if err := CheckMembers(r.Mesh); err != nil {
		return err
	}
	alive, permanent := r.Alive()
	hasEnough := expect > 0 && permanent >= expect
	needsSidecars := permanent < expect && alive >= expect
	for i := range r.Members {
		m := &r.Members[i]
		switch {
		case standing.Of(m.Status, m.Empty).Effects(m.Sidecar).Has(fails) && !hasEnough:
			return fmt.Errorf("member %s %s; if it is gone for good: nsqmesh mesh forget %[1]s", cmp.Or(m.Name, m.ID), whyAbsent(m))
		case needsSidecars && !m.Sidecar && (!m.Present() || m.Stopping):
			return fmt.Errorf("member %s %s, and no sidecar makes up for a permanent node", cmp.Or(m.Name, m.ID), whyAbsent(m))
		case m.Status == "suspect" && !m.Sidecar:
			return fmt.Errorf("member %s is suspect", cmp.Or(m.Name, m.ID))
		case m.Status != "alive":
		case m.Error != "" && !m.Sidecar && !r.Agree: // its registry could not be compared, so do not say that it differs
			return fmt.Errorf("member %s does not answer", cmp.Or(m.Name, m.ID))
		case m.Generation == 0: // it is not in the registry yet, so r.Agree says nothing about it
			return fmt.Errorf("member %s is still joining: its addresses and topics are not known yet", cmp.Or(m.Name, m.ID))
		}
	}
	switch {
	case alive < expect:
		return fmt.Errorf("%d of %d members are alive", alive, expect)
	case !r.Agree:
		return errors.New("the members do not know the same topics")
	}
	return nil
}

// whyAbsent says why a member does not count as alive, in words that follow its name.
func whyAbsent(m *api.Member) string {
	switch {
	case m.Stopping:
		return "is stopping"
	case standing.Of(m.Status, m.Empty).IsStopped():
		return "is stopped"
	case m.Status == "dead":
		return "is dead"
	}
	return "is not in touch with the mesh"
}
