const STRING_OR_COMMENT = /("(?:[^"\\]|\\.)*")|\/\/.*|\/\*[^]*?\*\//g
const STRING_OR_TRAILING_COMMA = /("(?:[^"\\]|\\.)*")|,(?=\s*[}\]])/g

/** Replaces comments and trailing commas with spaces, so that `JSON.parse` accepts the text and everything else keeps its position. */
export function blankJsonComments(text: string): string {
  return text.replace(STRING_OR_COMMENT, blankUnlessString).replace(STRING_OR_TRAILING_COMMA, blankUnlessString)
}

function blankUnlessString(match: string, string: string | undefined): string {
  return string ?? match.replaceAll(/[^\n]/g, ' ')
}
