#pragma once

#include <stddef.h>

/// The path of a file below cluster/templates, or null if `index` is past the last one.
const char *_Nullable meshnode_template_name(size_t index);

/// The text of the file with this path, or null.
const char *_Nullable meshnode_template_file(const char *_Nonnull name);
