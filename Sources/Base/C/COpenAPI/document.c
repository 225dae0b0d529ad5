#include "COpenAPI.h"

// SwiftPM's embedInCode writes an array literal, which at this size takes the Swift compiler far longer.
#pragma clang diagnostic ignored "-Wc23-extensions"
static const unsigned char text[] = {
#embed "openapi.yaml"
    , 0};

const char *meshnode_openapi_yaml(void) { return (const char *)text; }
