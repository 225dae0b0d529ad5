// The form for the next message, with the files that the user picks, drops or pastes.

import { button, fitHeight, submitOnEnter } from "./dom.js";

/** Calls `send` with the parts of each message. Returns a function that puts a text back into the form. */
export function composer(form, send) {
  const { text, files: picker, attach, send: submit } = form.elements;
  let files = [];

  function setFiles(all) {
    files = all;
    const chips = files.map((file) => {
      const chip = button(file.name, () => setFiles(files.filter((other) => other !== file)), "chip");
      return Object.assign(chip, { ariaLabel: `Remove ${file.name}` });
    });
    form.querySelector("#attached").replaceChildren(...chips);
  }

  function take(event, { files: given, types }) {
    // A spreadsheet puts a picture of the copied cells beside their text.
    if (given.length === 0 || (types.includes("text/html") && types.includes("text/plain"))) return;
    event.preventDefault();
    setFiles([...files, ...given]);
  }

  text.onkeydown = submitOnEnter;
  text.oninput = () => fitHeight(text);
  text.onpaste = (event) => take(event, event.clipboardData);
  document.addEventListener(
    "dragover",
    (event) => event.dataTransfer.types.includes("Files") && event.preventDefault(),
  );
  document.ondrop = (event) => take(event, event.dataTransfer);
  attach.onclick = () => picker.click();
  picker.onchange = () => {
    setFiles([...files, ...picker.files]);
    picker.value = "";
  };
  form.onsubmit = (event) => {
    event.preventDefault();
    if (submit.disabled || !text.value.trim()) return;
    const parts = files.map((file) => {
      return { type: "file", filename: file.name, mediaType: file.type, url: URL.createObjectURL(file) };
    });
    send([...parts, { type: "text", text: text.value }]);
    form.reset();
    setFiles([]);
    fitHeight(text);
  };
  return (unsent) => {
    text.value = [unsent, text.value].filter(Boolean).join("\n\n");
    fitHeight(text);
  };
}
