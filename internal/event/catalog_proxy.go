package event

// Events of the proxy that the leading sentinel adds to the history.
const (
	ProxyTimedOut Code = "proxy-timed-out"
)

// Log lines of the proxy. All but RouteWithInvalidData have the text of 0.17, because scripts and alerts
// match it.
const (
	ProxyStarted            Code = "proxy-started"
	ProxyListening          Code = "proxy-listening"
	ProxyStoppedListening   Code = "proxy-stopped-listening"
	MasterAddressResolved   Code = "master-address-resolved"
	MasterAddressUnresolved Code = "master-address-unresolved"
	RouteOpened             Code = "route-opened"
	RouteWithoutClusterData Code = "route-without-cluster-data"
	RouteWithoutProxyObject Code = "route-without-proxy-object"
	RouteWithoutDB          Code = "route-without-db"
	RouteNotEnabled         Code = "route-not-enabled"
	RouteWithInvalidData    Code = "route-with-invalid-data"
	CheckFailed             Code = "check-failed"
	CheckTimedOut           Code = "check-timed-out"
)

var proxyEvents = []Definition{
	{Code: ProxyTimedOut, Class: ClassHistory, Severity: Warning, Text: "clients disconnected"},

	{Code: ProxyStarted, Class: ClassLog, Severity: Info, Text: "proxy uid"},
	{Code: ProxyListening, Class: ClassLog, Severity: Info, Text: "Starting proxying"},
	{Code: ProxyStoppedListening, Class: ClassLog, Severity: Info, Text: "Stopping listening"},
	{Code: MasterAddressResolved, Class: ClassLog, Severity: Info, Text: "master address"},
	{Code: MasterAddressUnresolved, Class: ClassLog, Severity: Error, Text: "cannot resolve db address"},
	{Code: RouteOpened, Class: ClassLog, Severity: Info, Text: "proxying to master address"},
	{
		Code: RouteWithoutClusterData, Class: ClassLog, Severity: Info,
		Text: "no clusterdata available, closing connections to master",
	},
	{
		Code: RouteWithoutProxyObject, Class: ClassLog, Severity: Info,
		Text: "no proxy object available, closing connections to master",
	},
	{Code: RouteWithoutDB, Class: ClassLog, Severity: Info, Text: "no db object available, closing connections to master"},
	{
		Code: RouteNotEnabled, Class: ClassLog, Severity: Info,
		Text: "not proxying to master address since we aren't in the enabled proxies list",
	},
	{
		Code: RouteWithInvalidData, Class: ClassLog, Severity: Info,
		Text: "cluster data can't be used, closing connections to master",
	},
	{Code: CheckFailed, Class: ClassLog, Severity: Error, Text: "check function error"},
	{Code: CheckTimedOut, Class: ClassLog, Severity: Warning, Text: "check timeout timer fired"},
}
