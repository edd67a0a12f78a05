package mono

// Mutex is a lock that may be held across a blocking call. Unlike with a sync.Mutex, virtual time
// (testing/synctest) advances while a goroutine waits for it. Create one with NewMutex.
type Mutex chan struct{}

// NewMutex returns an unlocked Mutex.
func NewMutex() Mutex { return make(Mutex, 1) }

// Lock blocks until the mutex is available, and acquires it.
func (m Mutex) Lock() { m <- struct{}{} }

// Unlock releases the mutex, which must be locked.
func (m Mutex) Unlock() { <-m }
