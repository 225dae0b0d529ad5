// The NVML library of gpu_rig.py. $GPU_RIG/nvidia has a line "MEBIBYTES IS_LOST BUS UUID NAME" for each card.
// A running process takes memory by creating $GPU_RIG/taken/UUID.PID.MEBIBYTES.
#include <dirent.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { success = 0, gpu_is_lost = 15, cards_max = 8 };

static struct card {
    unsigned total, lost, bus;
    char uuid[64], name[64];
} cards[cards_max];

struct memory {
    uint64_t total, free, used;
};

struct pci {
    char legacy[16];
    unsigned domain, bus, device, id, subsystem;
    char address[32];
};

static const char *path(const char *name) {
    static char text[4096];
    snprintf(text, sizeof text, "%s/%s", getenv("GPU_RIG"), name);
    return text;
}

unsigned nvmlInit_v2(void) { return success; }
unsigned nvmlShutdown(void) { return success; }
const char *nvmlErrorString(unsigned code) { return code == gpu_is_lost ? "GPU is lost" : "Unknown Error"; }

unsigned nvmlDeviceGetCount_v2(unsigned *count) {
    FILE *file = fopen(path("nvidia"), "r");
    for (*count = 0; *count < cards_max; ++*count) {
        struct card *card = &cards[*count];
        if (fscanf(file, "%u %u %u %63s %63[^\n]", &card->total, &card->lost, &card->bus, card->uuid, card->name) != 5)
            break;
    }
    fclose(file);
    return success;
}

unsigned nvmlDeviceGetHandleByIndex_v2(unsigned index, struct card **card) {
    *card = &cards[index];
    return cards[index].lost ? gpu_is_lost : success;
}

unsigned nvmlDeviceGetName(struct card *card, char *text, unsigned length) {
    snprintf(text, length, "%s", card->name);
    return success;
}

unsigned nvmlDeviceGetUUID(struct card *card, char *text, unsigned length) {
    snprintf(text, length, "%s", card->uuid);
    return success;
}

unsigned nvmlDeviceGetPciInfo_v3(struct card *card, struct pci *pci) {
    *pci = (struct pci){.bus = card->bus};
    sprintf(pci->legacy, "0000:%02X:00.0", card->bus & 255);
    sprintf(pci->address, "00000000:%02X:00.0", card->bus & 255);
    return success;
}

unsigned nvmlDeviceGetMemoryInfo(struct card *card, struct memory *memory) {
    DIR *directory = opendir(path("taken"));
    uint64_t used = 0;
    for (struct dirent *entry; (entry = readdir(directory));) {
        char uuid[64];
        unsigned process, size;
        if (sscanf(entry->d_name, "%63[^.].%u.%u", uuid, &process, &size) != 3) continue;
        if (strcmp(uuid, card->uuid) == 0 && kill(process, 0) == 0) used += size;
    }
    closedir(directory);
    *memory = (struct memory){(uint64_t)card->total << 20, (card->total - used) << 20, used << 20};
    return success;
}
