#pragma once

/// The text of openapi.yaml.
const char *_Nonnull meshnode_openapi_yaml(void);
