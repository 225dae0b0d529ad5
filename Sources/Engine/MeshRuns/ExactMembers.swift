package import MeshAPI

// The library declares properties of the same names with its own `JSONValue`, and reaches these by a second name.

extension AgentError {
    package var exactDetails: JSONValue? {
        get { self.details }
        set { self.details = newValue }
    }
}

extension RunContext {
    package var exactInput: JSONValue { self.input }
    package var exactVariables: [String: JSONValue] { self.variables }
}

extension Question {
    package var exactSchema: JSONValue {
        get { self.schema }
        set { self.schema = newValue }
    }
}

extension Answer {
    package var exactInput: JSONValue {
        get { self.input }
        set { self.input = newValue }
    }
}
