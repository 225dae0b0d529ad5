internal import MeshAPI
internal import MeshMailboxes

/// `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7), for dates from 1970 on.
public func httpDate(secondsSince1970 seconds: Int) -> String {
    let date = CivilDate(dayNumber: seconds / 86_400)
    let weekday = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"][date.weekday]
    let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
    return "\(weekday), \(padded(date.day, to: 2)) \(months[date.month - 1]) \(date.year) "
        + "\(timeOfDay(secondsSince1970: seconds)) GMT"
}
