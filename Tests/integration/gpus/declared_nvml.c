// A driver that is compiled against NVIDIA's own nvml.h, so its signatures, structures and codes are NVIDIA's.
// GPU 0 is whole, 1 is split, 2 is lost, 3 is denied, and 4 shares the host's memory.
#include <nvml.h>
#include <stdio.h>

struct nvmlDevice_st { int index; };
enum { whole, split, lost, denied, unified, instance };
static struct nvmlDevice_st devices[] = {{whole}, {split}, {lost}, {denied}, {unified}, {instance}};

static nvmlReturn_t fill(char *text, unsigned length, unsigned needed, const char *format, int number) {
    if (length < needed) return NVML_ERROR_INSUFFICIENT_SIZE;
    snprintf(text, length, format, number);
    return NVML_SUCCESS;
}

nvmlReturn_t nvmlInit_v2(void) {
#ifdef PRINTS
    puts("WARNING: a driver may print, as NVIDIA's stub does");
    fflush(stdout);
#endif
    return NVML_SUCCESS;
}

nvmlReturn_t nvmlShutdown(void) { return NVML_SUCCESS; }
const char *nvmlErrorString(nvmlReturn_t code) { return code == NVML_ERROR_GPU_IS_LOST ? "GPU is lost" : "other"; }
nvmlReturn_t nvmlSystemGetCudaDriverVersion_v2(int *version) { return *version = 12080, NVML_SUCCESS; }
nvmlReturn_t nvmlDeviceGetCount_v2(unsigned *count) { return *count = instance, NVML_SUCCESS; }
nvmlReturn_t nvmlDeviceGetMaxMigDeviceCount(nvmlDevice_t device, unsigned *count) { return *count = 7, NVML_SUCCESS; }

nvmlReturn_t nvmlSystemGetDriverVersion(char *text, unsigned length) {
    return fill(text, length, NVML_SYSTEM_DRIVER_VERSION_BUFFER_SIZE, "570.%d", 86);
}

nvmlReturn_t nvmlDeviceGetHandleByIndex_v2(unsigned index, nvmlDevice_t *device) {
    *device = &devices[index];
    return index == denied ? NVML_ERROR_NO_PERMISSION : NVML_SUCCESS;
}

nvmlReturn_t nvmlDeviceGetName(nvmlDevice_t device, char *text, unsigned length) {
    if (device->index == lost) return NVML_ERROR_GPU_IS_LOST;
    const char *format = device->index == instance ? "Model MIG %dg.20gb" : "Model %d";
    return fill(text, length, NVML_DEVICE_NAME_V2_BUFFER_SIZE, format, device->index);
}

nvmlReturn_t nvmlDeviceGetUUID(nvmlDevice_t device, char *text, unsigned length) {
    return fill(text, length, NVML_DEVICE_UUID_V2_BUFFER_SIZE, "GPU-%d", device->index);
}

nvmlReturn_t nvmlDeviceGetMemoryInfo(nvmlDevice_t device, nvmlMemory_t *memory) {
    *memory = (nvmlMemory_t){.total = 24ull << 30, .free = 17ull << 30, .used = 7ull << 30};
    return device->index == unified ? NVML_ERROR_NOT_SUPPORTED : NVML_SUCCESS;
}

nvmlReturn_t nvmlDeviceGetUtilizationRates(nvmlDevice_t device, nvmlUtilization_t *rates) {
    *rates = (nvmlUtilization_t){.gpu = 37, .memory = 11};
    return device->index == split ? NVML_ERROR_FUNCTION_NOT_FOUND : NVML_SUCCESS;
}

nvmlReturn_t nvmlDeviceGetTemperature(nvmlDevice_t device, nvmlTemperatureSensors_t sensor, unsigned *celsius) {
    return *celsius = 63, sensor == NVML_TEMPERATURE_GPU ? NVML_SUCCESS : NVML_ERROR_INVALID_ARGUMENT;
}

nvmlReturn_t nvmlDeviceGetMigMode(nvmlDevice_t device, unsigned *current, unsigned *pending) {
    *current = device->index == split ? NVML_DEVICE_MIG_ENABLE : NVML_DEVICE_MIG_DISABLE;
    *pending = device->index == split ? NVML_DEVICE_MIG_DISABLE : NVML_DEVICE_MIG_ENABLE;
    return NVML_SUCCESS;
}

nvmlReturn_t nvmlDeviceGetMigDeviceHandleByIndex(nvmlDevice_t device, unsigned index, nvmlDevice_t *result) {
    *result = &devices[instance];
    return index == 3 ? NVML_SUCCESS : NVML_ERROR_NOT_FOUND;
}
