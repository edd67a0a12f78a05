// What the two parts of the library use of each other.

#include "server.h"

// commit_guard.c
bool lists_standbys(void);
bool is_committing(void);
bool await_standbys_briefly(uint64_t lsn);

// read_lease.c
bool install_read_lease(void);
void require_lease(void);
void require_lease_for_utility(const char *tag);
