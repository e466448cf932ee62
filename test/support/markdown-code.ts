export interface Code {
  text: string
  /** The word after the opening fence, if any. */
  language: string
  isInline: boolean
}

const BLOCK = /^( *)```(\w*).*\n([\s\S]*?)^\1```/gm

/** Returns the code blocks of a page, including those indented in a list, and its inline code. */
export function codeIn(markdown: string): Code[] {
  const blocks = [...markdown.matchAll(BLOCK)].map(([, indent = '', language = '', text = '']) => ({
    text: text.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
    language,
    isInline: false,
  }))
  const spans = [...markdown.replaceAll(BLOCK, '').matchAll(/`((?:[^`\n]|\n(?!\n))+)`/g)].map(([, text = '']) => ({
    // A span may be wrapped, and a table escapes its pipes.
    text: text.replaceAll(/\n */g, ' ').replaceAll('\\|', '|'),
    language: '',
    isInline: true,
  }))
  return [...blocks, ...spans]
}
