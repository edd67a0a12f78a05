package event

// Commands of operators, which stolonctl records.
const (
	InitRequested         Code = "init-requested"
	ClusterDataWritten    Code = "cluster-data-written"
	SpecChanged           Code = "spec-changed"
	DemoteRequested       Code = "demote-requested"
	PromoteRequested      Code = "promote-requested"
	FailkeeperRequested   Code = "failkeeper-requested"
	RemovekeeperRequested Code = "removekeeper-requested"
	ReinitRequested       Code = "reinit-requested"
	RestartRequested      Code = "restart-requested"
	Paused                Code = "pause-started"
	Resumed               Code = "pause-ended"
	SwitchoverScheduled   Code = "switchover-scheduled"
	SwitchoverUnscheduled Code = "switchover-unscheduled"
)

var operatorEvents = []Definition{
	{Code: InitRequested, Class: ClassHistory, Severity: Info, Text: "new cluster requested"},
	{Code: ClusterDataWritten, Class: ClassHistory, Severity: Info, Text: "cluster data written"},
	{Code: SpecChanged, Class: ClassHistory, Severity: Info, Text: "cluster spec changed"},
	{Code: DemoteRequested, Class: ClassHistory, Severity: Info, Text: "demote requested"},
	{Code: PromoteRequested, Class: ClassHistory, Severity: Info, Text: "promote requested"},
	{Code: FailkeeperRequested, Class: ClassHistory, Severity: Info, Text: "failkeeper requested"},
	{Code: RemovekeeperRequested, Class: ClassHistory, Severity: Info, Text: "removekeeper requested"},
	{Code: ReinitRequested, Class: ClassHistory, Severity: Info, Text: "reinit requested"},
	{Code: RestartRequested, Class: ClassHistory, Severity: Info, Text: "restart requested"},
	{Code: Paused, Class: ClassHistory, Severity: Info, Text: "paused"},
	{Code: Resumed, Class: ClassHistory, Severity: Info, Text: "resumed"},
	{Code: SwitchoverScheduled, Class: ClassHistory, Severity: Info, Text: "switchover scheduled"},
	{Code: SwitchoverUnscheduled, Class: ClassHistory, Severity: Info, Text: "scheduled switchover cancelled"},
}
