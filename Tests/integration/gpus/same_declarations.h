// C++ templates that decide whether one of NVIDIA's types and one of ours are passed and stored alike.
#include <cstddef>
#include <type_traits>

template <class Theirs, class Ours>
constexpr bool is_same_number() {
    if constexpr (std::is_enum_v<Theirs>) return is_same_number<std::underlying_type_t<Theirs>, Ours>();
    else if constexpr (!std::is_integral_v<Theirs> || !std::is_integral_v<Ours>) return false;
    else return sizeof(Theirs) == sizeof(Ours) && std::is_signed_v<Theirs> == std::is_signed_v<Ours>;
}

template <class Theirs, class Ours> constexpr bool alike = is_same_number<Theirs, Ours>();
template <class Theirs, class Ours> constexpr bool alike<Theirs *, Ours *> = alike<Theirs, Ours>;
template <> inline constexpr bool alike<nvmlDevice_st, nvml_device_opaque> = true;
template <> inline constexpr bool alike<nvmlMemory_t, nvml_memory> = true;
template <> inline constexpr bool alike<nvmlUtilization_t, nvml_utilization> = true;
template <> inline constexpr bool alike<nvmlPciInfo_t, nvml_pci> = true;

template <class R, class... Theirs, class S, class... Ours>
constexpr bool alike<R(Theirs...), S(Ours...)> = alike<R, S> && (alike<Theirs, Ours> && ...);

#define SAME_SIZE(theirs, ours) static_assert(sizeof(theirs) == sizeof(ours) && alignof(theirs) == alignof(ours))
#define SAME_FIELD(theirs, ours, name) \
    static_assert(offsetof(theirs, name) == offsetof(ours, name) && alike<decltype(theirs::name), decltype(ours::name)>)
