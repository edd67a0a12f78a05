package event

// Events of the proxy.
const (
	ProxyTimedOut Code = "proxy-timed-out"
)

var proxyEvents = []Definition{
	{Code: ProxyTimedOut, Class: ClassHistory, Severity: Warning, Text: "clients disconnected"},
}
