/* The process that examines what instances have written. It reads a line of requests, and writes a line of results. */
import { examine, type ToolFindings, type ToolRequest } from './examine.ts'

export type ExaminationResult = ToolFindings | { failure: string }

/** One layer that has vanished must not hide the results of the others. */
function resultOf(request: ToolRequest): ExaminationResult {
  try {
    return examine(request)
  } catch (error) {
    return { failure: String(error) }
  }
}

let line = ''
for await (const chunk of process.stdin.setEncoding('utf8')) {
  line += chunk
  if (line.endsWith('\n')) break
}

const results = (JSON.parse(line) as ToolRequest[]).map(resultOf)
process.stdout.write(`${JSON.stringify(results)}\n`, () => process.exit())
