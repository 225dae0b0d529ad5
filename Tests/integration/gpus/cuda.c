// A stand-in for libcuda.so.1, with the devices of fake_nvml that CUDA_VISIBLE_DEVICES names.
// An allocation creates the file $FAKE_CUDA/PID.GPU.MEBIBYTES, which the stand-in for nvidia-smi reads.
// FAKE_CUDA_DEVICES replaces CUDA_VISIBLE_DEVICES, for an engine that gets the wrong device.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { success = 0, invalid_value = 1, no_device = 100 };
static unsigned gpus[8], instances[8];
static int count, *current, contexts[8];

int cuInit(unsigned flags) {
    char *list = getenv("FAKE_CUDA_DEVICES") ? getenv("FAKE_CUDA_DEVICES") : getenv("CUDA_VISIBLE_DEVICES");
    for (char *entry = strtok(list, ","); entry && count < 8; entry = strtok(NULL, ","))
        count += sscanf(entry, "%*3s-%x-%x", &gpus[count], &instances[count]) == 2;
    return flags ? invalid_value : count ? success : no_device;
}

int cuDeviceGetCount(int *result) { return *result = count, success; }
int cuDeviceGet(int *device, int index) { return *device = index, success; }
int cuDevicePrimaryCtxRetain(int **context, int device) { return *context = &contexts[device], success; }
int cuCtxSetCurrent(int *context) { return current = context, success; }
int cuCtxSynchronize(void) { return current ? success : invalid_value; }
int cuMemsetD8_v2(unsigned long long memory, unsigned char value, size_t size) { return memory != size; }

int cuDeviceGetUuid_v2(char *uuid, int device) {
    memset(uuid, 0, 16);
    uuid[3] = gpus[device];
    uuid[5] = instances[device];
    return success;
}

int cuMemAlloc_v2(unsigned long long *memory, size_t size) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%d.%u.%zu", getenv("FAKE_CUDA"), getpid(), gpus[current - contexts], size >> 20);
    *memory = size;
    return fopen(path, "w") ? success : invalid_value;
}
