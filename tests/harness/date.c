// Shifts the date of a program by the seconds in the file that DATE_OFFSET names. See date.py.

#include <elf.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *offset;

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (offset && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += *offset;
    }
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    (void)zone;
    struct timespec exact;
    int result = clock_gettime(CLOCK_REALTIME, &exact);
    *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
    return result;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}

// Go does not call the C library, but finds the kernel's clock_gettime in the vDSO. In this copy of
// the vDSO, that symbol leads to the function above, and the other symbols to the original code.
static char *redirect(const char *vdso) {
    const Elf64_Ehdr *header = (const Elf64_Ehdr *)vdso;
    size_t size = header->e_shoff + header->e_shnum * sizeof(Elf64_Shdr);
    char *copy = memcpy(malloc(size), vdso, size);
    // rustix checks that each symbol is inside the segment. The heap lies below all libraries.
    Elf64_Phdr *segment = (Elf64_Phdr *)(copy + header->e_phoff);
    while (segment->p_type != PT_LOAD) segment++;
    segment->p_memsz = INTPTR_MAX / 2;
    Elf64_Shdr *sections = (Elf64_Shdr *)(copy + header->e_shoff), *table = sections;
    while (table->sh_type != SHT_DYNSYM) table++;
    Elf64_Sym *symbols = (Elf64_Sym *)(copy + table->sh_offset);
    for (size_t index = 0; index < table->sh_size / sizeof *symbols; index++) {
        const char *name = copy + sections[table->sh_link].sh_offset + symbols[index].st_name;
        uintptr_t original = (uintptr_t)vdso + symbols[index].st_value;
        uintptr_t target = strstr(name, "clock_gettime") ? (uintptr_t)clock_gettime : original;
        symbols[index].st_value = target - (uintptr_t)copy;
    }
    return copy;
}

__attribute__((constructor)) static void start(int count, char **arguments) {
    int file = open(getenv("DATE_OFFSET"), O_RDONLY);
    offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    // The auxiliary vector follows the arguments and the environment.
    char **variable = arguments + count + 1;
    while (*variable) variable++;
    for (Elf64_auxv_t *entry = (Elf64_auxv_t *)(variable + 1); entry->a_type; entry++) {
        if (entry->a_type == AT_SYSINFO_EHDR) {
            entry->a_un.a_val = (uintptr_t)redirect((const char *)entry->a_un.a_val);
        }
    }
}
