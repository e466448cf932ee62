const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }
const CODE_POINT_MAX = 0x10ffff

/** Name of the root element, without a namespace prefix; undefined when the text does not begin like XML. */
export function xmlRoot(xml: string): string | undefined {
  return /^\s*(?:<[?!][^>]*>\s*)*<(?:[\w.-]+:)?(\w+)/.exec(xml)?.[1]
}

/** The decoded text of every element with this name that has no children. That is all the XML that S3 responses need. */
export function xmlValues(xml: string, name: string): string[] {
  const element = new RegExp(`<(?:[\\w.-]+:)?${name}(?:\\s[^<>]*)?>(?:<!\\[CDATA\\[(.*?)\\]\\]>|([^<]*))</`, 'gs')
  return [...xml.matchAll(element)].map(([, literal, text = '']) => literal ?? text.replace(/&(#?\w+);/g, decodeEntity))
}

function decodeEntity(entity: string, name: string): string {
  if (Object.hasOwn(ENTITIES, name)) return ENTITIES[name] as string
  const codePoint = name.startsWith('#') ? Number(`0${name.slice(1)}`) : Number.NaN
  return codePoint <= CODE_POINT_MAX ? String.fromCodePoint(codePoint) : entity
}
