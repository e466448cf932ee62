/** The entry file of a Python service. */
export const PYTHON_MAIN = 'main.py'

const IMPORTS_SDK = /^[ \t]*(?:from +layers\.service +import|import +layers\.service|from +layers +import +service)\b/m

/**
 * Whether a folder holds a Python service. Many web apps have a main.py too, and some have their own package `layers`.
 * @param names the folder's entries
 * @param main the content of main.py
 */
export function isPythonService(names: readonly string[], main: string): boolean {
  const isOther = ['main.ts', 'layers', 'layers.py'].some((name) => names.includes(name))
  return !isOther && IMPORTS_SDK.test(main.replace(/^\uFEFF/, ''))
}
