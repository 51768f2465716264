package model

import "testing"

func TestTheModelObjectsToWrongFinds(t *testing.T) {
	replacing := Settings{"replace": "/job", "replicas": "3"}
	tellBoth(t, []twoStories{
		{"a replaced message is not found, also in a fault", "find", replacing, func(s *story, wrong bool) {
			old, latest := s.job(OK), s.job(OK)
			s.Fault("cut", true)
			s.Find(2, "orders", "j")(OK, either(wrong, old, latest))
		}},
		{"a read may miss a publish that ends during it", "find", replacing, func(s *story, wrong bool) {
			old := s.job(OK)
			end := s.Find(2, "orders", "j")
			if s.job(OK); wrong {
				end = s.Find(2, "orders", "j")
			}
			end(OK, old)
		}},
		{"a job does not vanish while it is replaced", "find", replacing, func(s *story, wrong bool) {
			old := s.job(OK)
			s.beginJob()
			s.Find(2, "orders", "j")(OK, either(wrong, "", old))
		}},
		{"a fault excuses an error, but not a none", "find", replacing, func(s *story, wrong bool) {
			s.job(OK)
			s.Fault("cut", true)
			s.Find(2, "orders", "j")(either(wrong, OK, Unknown), "")
		}},
		{"a cancelled job is none", "find", replacing, func(s *story, wrong bool) {
			old := s.job(OK)
			s.cancel(Cancelled)
			s.Find(2, "orders", "j")(OK, either(wrong, old, ""))
		}},
		{"a delete that is under way takes the jobs of its own topic", "find", replacing, func(s *story, wrong bool) {
			s.job(OK)
			end := s.Delete(1, either(wrong, "other", "orders"), "")
			s.Find(2, "orders", "j")(OK, "")
			end(OK)
		}},
		{"a sound mesh answers", "progress", replacing, func(s *story, wrong bool) {
			body := s.job(OK)
			s.Find(2, "orders", "j")(either(wrong, Unknown, OK), either(wrong, "", body))
		}},
	})
}
