/**
 * xterm.js writes `<style>` elements and `style` attributes, which our content security policy blocks. Instead of weakening the policy for
 * every page, this applies them through the CSS object model while a terminal is open.
 * @returns a function that undoes it
 */
export function allowTerminalStyles(): () => void {
  const create = document.createElement.bind(document)
  const sheets: CSSStyleSheet[] = []
  document.createElement = (tag: string, options?: ElementCreationOptions): HTMLElement => {
    const element = create(tag === 'style' ? 'template' : tag, options)
    if (tag === 'style') {
      const sheet = new CSSStyleSheet()
      sheets.push(sheet)
      document.adoptedStyleSheets.push(sheet)
      Object.defineProperty(element, 'textContent', {
        set(text: string) {
          sheet.replaceSync(text)
        },
      })
    }
    if (tag === 'span') element.setAttribute = setAttribute
    return element
  }
  return () => {
    Reflect.deleteProperty(document, 'createElement')
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet))
  }
}

function setAttribute(this: HTMLElement, name: string, value: string): void {
  if (name === 'style') this.style.cssText = value
  else Element.prototype.setAttribute.call(this, name, value)
}
