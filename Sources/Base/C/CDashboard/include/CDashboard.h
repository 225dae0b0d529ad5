#pragma once

/// The text of a file of the dashboard, or null.
const char *_Nullable meshnode_dashboard_file(const char *_Nonnull name);
