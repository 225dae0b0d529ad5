// Turns a message into elements. All text goes in as text, never as HTML.

const STATES = {
  "input-available": "in progress",
  "approval-requested": "needs your approval",
  "approval-responded": "in progress",
  "output-available": "done",
  "output-error": "not done",
  "output-denied": "rejected",
};

export function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children.filter(Boolean));
  return made;
}

export const button = (label, onclick, className = "") => element("button", { onclick, className }, label);

function partView(part, actions, mayAnswer) {
  if (part.type === "text") return !part.providerMetadata?.meshnode.withdrawn && element("p", {}, part.text);
  if (part.type === "file") return button(part.filename, () => actions.download(part), "file");
  if (!part.type.startsWith("tool-")) return undefined;
  const asks = mayAnswer && part.state === "approval-requested";
  return element(
    "section",
    { className: "call" },
    element("h2", {}, `${part.type.slice("tool-".length)}: ${STATES[part.state]}`),
    element("pre", {}, JSON.stringify(part.input, null, 2)),
    part.errorText && element("small", {}, part.errorText),
    asks && button("Approve", () => actions.approve(part, true), "primary"),
    asks && button("Reject", () => actions.approve(part, false)),
  );
}

export function messageView(message, actions, isBusy, isLast) {
  const edit = () => {
    const text = prompt("Edit your message", message.parts.find(({ type }) => type === "text").text);
    if (text) actions.edit(message, text);
  };
  const [label, action] = message.role === "user" ? ["Edit", edit] : ["Regenerate", () => actions.regenerate(message)];
  const parts = message.parts.map((part) => partView(part, actions, isLast && !isBusy));
  return element("article", { className: message.role }, ...parts, !isBusy && button(label, action, "quiet"));
}
