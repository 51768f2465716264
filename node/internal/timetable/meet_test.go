package timetable

import "testing"

func TestEntriesMeetIfTheyShareASecond(t *testing.T) {
	for schedule, want := range map[string]bool{
		"@every 6s; @every 3s":                                   true,
		"@every 7s; 0 0 29 2 *":                                  true,
		"0 3 * * *; @hourly":                                     true,
		"0 3 * * FRI; 0 3 13 * *":                                true,
		"CRON_TZ=UTC 0 1 * * *; CRON_TZ=Europe/Berlin 0 3 * * *": true, // in summer
		"CRON_TZ=UTC 0 * * * *; CRON_TZ=Asia/Kolkata 30 * * * *": true,
		"CRON_TZ=UTC 0 * * * *; CRON_TZ=Asia/Kolkata 0 * * * *":  false,
		"30 3 * * *; @hourly":                                    false,
		"30 3 * * *; @every 1h":                                  false,
		"0 3 * * SUN; 0 3 * * 1-6":                               false,
		"0 3 29 2 *; 0 3 * MAR-DEC *":                            false,
	} {
		table, err := Parse(schedule)
		if err != nil {
			t.Fatal(err)
		}
		if table.Meet(0, 1) != want || table.Meet(1, 0) != want || table.Meet(0, 1) != want {
			t.Errorf("%s: want %v in each order, and again", schedule, want)
		}
	}
}
