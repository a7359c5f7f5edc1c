#include <stdbool.h>

/* Whether the static program was started under a name that contains "agent". Otherwise it is the command `holdfast`. */
bool holdfast_is_agent(void);
