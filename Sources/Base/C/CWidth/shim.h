// glibc declares it only with _XOPEN_SOURCE, so Swift's Glibc module lacks it.
int wcwidth(__WCHAR_TYPE__ character);
