/// What the words around a number say that it is, in the languages whose numbers `PhoneNumbers` knows best.
enum NumberLabel {
    case phone, other, none

    /// How much text around a number counts.
    static let beforeBytesMax = 80
    static let afterBytesMax = 32

    private static func set(_ words: String) -> Set<Substring> { Set(words.split(whereSeparator: \.isWhitespace)) }

    private static let phoneWords = set(
        """
        phone phones tel tél tlf tfno ph mob mobile mobil móvil movil cell cellphone celular cellulare fax call calling
        dial ring text sms reach whatsapp hotline landline portable gsm ruf appelez appeler llame llama llámame
        llamar ligue chiama chiamami bel тел звоните
        """)
    private static let phoneStems = ["telefo", "teléfo", "téléph", "teleph", "handy", "rufn", "mobiln", "телефон"]
    private static let otherWords = set(
        """
        order orders invoice invoices ref reference ticket case tracking shipment parcel package serial sku ean upc gtin
        isbn id account acct customer policy booking confirmation transaction receipt item part article product model
        version build po rma vat tax iban routing zip postcode pin timestamp time epoch total amount sum price balance
        revenue population cost costs eur usd gbp chf pln jpy inr commande facture colis montant pedido pedidos factura
        fatura importe encomenda ordine fattura importo factuur zamówienie zamówienia faktura betrag summe konto заказ
        заказа счёт
        """)
    private static let otherStems = [
        "bestell", "rechnung", "auftrag", "kundenn", "sendung", "artikel", "konton", "ordern", "orderid", "référence",
        "referen", "factuurn",
    ]
    /// They label a number only with "number" or "#". Alone they are prose: "call me any time", "the customer is".
    private static let weakOtherWords = set("customer time case part")
    /// They label a number only with "me" or "at": "sales will reach", or the key "text".
    private static let weakPhoneWords = set("reach ring text")
    /// They stand between a label and its number.
    private static let fillers = set(
        """
        number numbers no nr num nummer numero número numéro n nº номер code is are was were ist lautet est es è é
        de di do del of and or und oder et ou y o e the with status
        """)
    /// They do so only after a word for phones: "call me at", but not "about your order at".
    private static let phoneFillers = set("me us him her back at on to mich uns unter moi au al para op")
    private static let possessives = set("my meine mon mi mio meu mijn мой")
    private static let units = set(
        """
        eur euro euros usd dollar dollars gbp pounds chf francs pln zł kr sek nok dkk czk kč rub руб jpy yen inr rupees
        km kg bytes ms people users units views inhabitants
        """)
    /// For scripts without spaces.
    private static let phoneSigns = ["電話", "电话", "手机", "手機", "携帯", "전화", "휴대폰", "☎", "📞"]
    private static let otherSigns = ["注文", "订单", "訂單", "单号", "주문"]

    init(before: String, after: String) {
        self = Self.label(ending: before.lowercased())
        guard self == .none else { return }
        let rest = after.lowercased().drop { $0 == " " || $0 == "\u{A0}" || $0 == "\u{202F}" }
        let words = rest.prefix { $0.isLetter || $0 == " " }.split(separator: " ")
        // "$5" begins another amount.
        if rest.first?.isCurrencySymbol == true, rest.dropFirst().first?.isNumber != true { self = .other }
        if let first = words.first, Self.units.contains(first) { self = .other }
        // "... is my order number".
        if words.first == "is", words.count > 2 { self = Self.label(of: words[2]) }
    }

    /// Goes back through the words to the first that is no filler.
    private static func label(ending text: String) -> NumberLabel {
        let end = text.suffix(8)
        if self.otherSigns.contains(where: end.contains) { return .other }
        if self.phoneSigns.contains(where: end.contains) { return .phone }
        var (rest, isPhoneOnly, later): (Substring, Bool, Substring) = (text[...], false, "")
        while let last = rest.lastIndex(where: \.isLetter) {
            let gap = rest[last...].dropFirst()
            let word = rest[...last].suffix(rest[...last].reversed().prefix(while: \.isLetter).count)
            rest = rest[..<word.startIndex]
            let isAbbreviation = word.count <= 4 || word.hasSuffix("nr")
            // Numbers in the gap are a list, if they are long. A short one has taken the label for itself.
            let digits = gap.count(where: \.isNumber)
            let isList = digits >= 7 && gap.last(where: { $0 != " " })?.isNumber != true || digits >= 7 && later != ""
            if digits > 0, !isList { return .none }
            // A form may have the value below its label.
            let breaks = gap.first == ":" && gap.count(where: \.isNewline) == 1 ? ";!?" : "\n;!?"
            if gap.contains(where: { breaks.contains($0) || $0 == "," && !isList }) { return .none }
            if gap.contains("."), !isAbbreviation, !isList || gap.contains(". ") { return .none }
            if self.weakPhoneWords.contains(word), !isPhoneOnly { return .none }
            if self.weakOtherWords.contains(word), !later.hasPrefix("n"), !gap.contains("#") { return .none }
            let label = self.label(of: word)
            if label != .none { return label == .other && isPhoneOnly ? .none : label }
            if self.possessives.contains(word), later.hasPrefix("n") || later == "номер" { return .phone }
            isPhoneOnly = isPhoneOnly || self.phoneFillers.contains(word)
            guard self.fillers.contains(word) || self.phoneFillers.contains(word) else { return .none }
            later = word
        }
        return .none
    }

    private static func label(of word: Substring) -> NumberLabel {
        if self.phoneWords.contains(word) || self.phoneStems.contains(where: word.hasPrefix) || word.hasSuffix("phone")
            || word.hasPrefix("phonen")
        {
            return .phone
        }
        return self.otherWords.contains(word) || self.otherStems.contains(where: word.hasPrefix) ? .other : .none
    }
}
