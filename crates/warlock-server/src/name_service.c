// A static glibc loads the modules that /etc/nsswitch.conf names, such as myhostname. They belong
// to another glibc, and may crash the program. In Rust, preventing that would need `unsafe`.

#include <nss.h>

// These sources are part of glibc since 2.34. Rust's standard library can also look up a user.
__attribute__((constructor)) static void use_only_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
