package transfer

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

func TestForecastsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, forecastQuestion{Safety: 3, Topics: []string{"t"}}, `{"safety":3,"topics":["t"]}`)
}
