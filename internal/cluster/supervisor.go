package cluster

// Supervisor is what starts and stops a process. The commands that stolonctl suggests depend on it;
// no decision does. It is the zero value for processes of older versions.
type Supervisor struct {
	Kind SupervisorKind `json:"kind"`
	// Name is that of the unit, container or pod; "" if it is unknown.
	Name string `json:"name,omitempty"`
	// Namespace is that of a pod; "" if it is unknown.
	Namespace string `json:"namespace,omitempty"`
}

// SupervisorKind is a kind of Supervisor. Readers treat one that they don't know like Unsupervised.
type SupervisorKind string

// Kinds of supervisor.
const (
	Unsupervised SupervisorKind = "none"      // started manually, or by an unknown supervisor
	Systemd      SupervisorKind = "systemd"   // a service of the system's systemd
	Container    SupervisorKind = "container" // the main process of a container, as with Docker Compose
	Pod          SupervisorKind = "pod"       // the main process of a container in Kubernetes
)
