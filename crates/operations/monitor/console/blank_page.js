// Removes from the page everything that it has loaded, including the content of hidden elements.

/** The elements that the views fill, each with its text in index.html. */
const INITIAL_TEXTS = Array.from(document.querySelectorAll('#findings, .view [id]'))
  .filter(output => !output.children.length)
  .map(output => ({ output, text: output.textContent }));

export function blankPage() {
  for (const { output, text } of INITIAL_TEXTS) {
    if (output instanceof HTMLInputElement || output instanceof HTMLTextAreaElement) {
      output.value = output.defaultValue;
    } else {
      output.textContent = text;
    }
  }
}
