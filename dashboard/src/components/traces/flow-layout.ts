/** Places a graph of callers in rows, from the top down. All lengths are in pixels. */

export const BOX = { width: 160, height: 36 }
export const LABEL = { width: 160, height: 34 }
const COLUMN_WIDTH = BOX.width + 16
const ROW_HEIGHT = 62

export interface Point {
  x: number
  y: number
}

interface Link {
  from: string
  to: string
}

export interface FlowLayout<Edge> {
  width: number
  height: number
  /** The centre of each box. */
  boxes: Map<string, Point>
  /** Each edge passes through `points`, of which the second has its label. */
  edges: { edge: Edge; points: Point[] }[]
}

/**
 * Boxes take the even rows. An edge gets a place of its own in every row that it crosses, so it runs through no box and no label (Sugiyama's
 * method, with one pass to order the rows).
 */
export function layOut<Edge extends Link>(edges: readonly Edge[]): FlowLayout<Edge> {
  const ranks = ranksOf(edges)
  const rows: { point: Point; above: Point[] }[][] = []
  const place = (row: number, above: Point[]): Point => {
    const point = { x: 0, y: BOX.height / 2 + 1 + row * ROW_HEIGHT }
    rows[row] = [...(rows[row] ?? []), { point, above }]
    return point
  }

  const arrivals = new Map([...ranks.keys()].map((name): [string, Point[]] => [name, []]))
  const boxes = new Map([...ranks].map(([name, rank]) => [name, place(2 * rank, arrivals.get(name) ?? [])]))
  const routed = edges.map((edge) => {
    const isUpward = (ranks.get(edge.from) ?? 0) > (ranks.get(edge.to) ?? 0)
    const [upper, lower] = isUpward ? [edge.to, edge.from] : [edge.from, edge.to]

    const points = [boxes.get(upper) as Point]
    for (let row = 2 * (ranks.get(upper) ?? 0) + 1; row < 2 * (ranks.get(lower) ?? 0); row++)
      points.push(place(row, points.slice(-1)))
    arrivals.get(lower)?.push(...points.slice(-1))
    points.push(boxes.get(lower) as Point)
    return { edge, points: isUpward ? points.toReversed() : points }
  })

  const width = Math.max(0, ...rows.map((row) => row.length)) * COLUMN_WIDTH
  for (const row of rows) {
    const pull = ({ above }: (typeof row)[number]): number => above.reduce((sum, { x }) => sum + x / above.length, 0)
    const left = (width - row.length * COLUMN_WIDTH) / 2
    for (const [index, { point }] of row.toSorted((a, b) => pull(a) - pull(b)).entries())
      point.x = left + (index + 0.5) * COLUMN_WIDTH
  }
  return { width, height: (rows.length - 1) * ROW_HEIGHT + BOX.height + 2, boxes, edges: routed }
}

/** Puts every box below its callers, except where they call each other in a cycle. No edge may lead from a box to itself. */
function ranksOf(edges: readonly Link[]): Map<string, number> {
  const callees = Map.groupBy(edges, ({ from }) => from)
  const called = new Set(edges.map(({ to }) => to))
  const seen = new Set<string>()
  const callersFirst: string[] = []
  const visit = (name: string): void => {
    if (seen.has(name)) return
    seen.add(name)
    for (const { to } of callees.get(name) ?? []) visit(to)
    callersFirst.unshift(name)
  }
  for (const name of [...callees.keys()].sort((a, b) => Number(called.has(a)) - Number(called.has(b)))) visit(name)

  const ranks = new Map<string, number>()
  for (const name of callersFirst) {
    const neighbours = edges.flatMap(({ from, to }) => (to === name ? from : from === name ? to : []))
    ranks.set(name, 1 + Math.max(-1, ...neighbours.map((other) => ranks.get(other) ?? -1)))
  }
  return ranks
}
