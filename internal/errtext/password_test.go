package errtext

import (
	"strings"
	"testing"
)

// maskedTexts maps texts to what is left of them, or to "" if they have no password.
var maskedTexts = map[string]string{
	"connect to postgres://app:hunter2@db/shop: refused":  "connect to postgres://app:xxxxx@db/shop: refused",
	"redis://:hunter2@cache:6379/0":                       "redis://:xxxxx@cache:6379/0",
	"amqp://app:hun@ter2@mq/":                             "amqp://app:xxxxx@mq/",
	"amqp://app:hun/te?r#2:@mq/":                          "amqp://app:xxxxx@mq/",
	"amqp://app:hun@te/r2@mq/":                            "amqp://app:xxxxx@mq/",
	"amqp://app:@hunter2@mq/":                             "amqp://app:xxxxx@mq/",
	"mysql://app:123/hunter2@db":                          "mysql://app:xxxxx@db",
	"https://app:123456@api":                              "https://app:xxxxx@api",
	"https://app:/hunter2@api":                            "https://app:xxxxx@api",
	"smtp://me@example.com:hunter2@mail":                  "smtp://me@example.com:xxxxx@mail",
	"postgres://app:hunter2@[::1]:5432":                   "postgres://app:xxxxx@[::1]:5432",
	"amqp://a:hunter2@one,amqp://b:hunter2@two":           "amqp://a:xxxxx@one,amqp://b:xxxxx@two",
	"https://app:hunter2@npm/@scope/x?by=me@example.com":  "https://app:xxxxx@npm/@scope/x?by=me@example.com",
	`{"url":"redis://:hunter2@cache","to":"me@x.org"}`:    `{"url":"redis://:xxxxx@cache","to":"me@x.org"}`,
	"('redis://:hunter2@cache','me@x.org')":               "('redis://:xxxxx@cache','me@x.org')",
	"postgres://app:pw@db":                                "postgres://app:xx@db",
	"cut: postgres://app:hunter2":                         "cut: postgres://app:xxxxx",
	"cut: postgres://app:hunter2...":                      "cut: postgres://app:xxxxx...",
	"postgres://app:hunter2\n   [... the middle":          "postgres://app:xxxxx\n   [... the middle",
	`postgres://app:hunter2\n   [... the middle`:          `postgres://app:xxxxx\n   [... the middle`,
	"postgres://db/shop?user=app&password=hunter2&ssl=on": "postgres://db/shop?user=app&password=xxxxx&ssl=on",
	"redis://cache:6379/0?password=hun@ter2 failed":       "redis://cache:6379/0?password=xxxxx failed",
	"with url: /login?db_Passwd=hun=ter2;x (Caused by":    "with url: /login?db_Passwd=xxxxx (Caused by",
	"jdbc:sqlserver://db:1433;PWD=hun&ter2;encrypt=true":  "jdbc:sqlserver://db:1433;PWD=xxxxx;encrypt=true",
	"/login?password=hunter2...":                          "/login?password=xxxxx...",

	"GET http://api:8080/users/me@example.com: 404": "",
	"GET http://api/a:b@c":                          "",
	"postgres://db:5432/shop?user=me@example.com":   "",
	"postgres://app@db:5432":                        "",
	"dial http://[::1]:8080":                        "",
	"dial http://api:8080: refused":                 "",
	"dial http://api:80...":                         "",
	"bad port in http://api:${PORT}/x, said the OS": "",
	`http://api:8080\nme@example.com`:               "",
	"at file:///C:/app/@scope/x.js:1:2":             "",
	"connect(password=password)":                    "",
}

func TestPasswordsAreMaskedAndTheRestStays(t *testing.T) {
	for text, want := range maskedTexts {
		if want == "" {
			want = text
		}
		if got := WithoutPasswords(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestNoCutOfAnErrorShowsAPassword(t *testing.T) {
	for _, url := range []string{"postgres://app:QQ@QQ/QQ@db/shop", "postgres://db/shop?password=QQQQQQQQ"} {
		for n := MaxError - 2*len(url); n <= MaxError; n++ {
			if got := BriefError(strings.Repeat("-", n) + url + " refused"); strings.Contains(got, "Q") || BriefError(got) != got {
				t.Errorf("got %q, and then %q", got, BriefError(got))
			}
		}
	}
}

func FuzzWithoutPasswords(f *testing.F) {
	for text := range maskedTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if once := WithoutPasswords(text); len(once) > len(text) || WithoutPasswords(once) != once {
			t.Errorf("got %q, and then %q", once, WithoutPasswords(once))
		}
		if got := WithoutPasswords(text + " redis://:secret@cache"); !strings.HasSuffix(got, " redis://:xxxxx@cache") {
			t.Errorf("got %q", got)
		}
	})
}
