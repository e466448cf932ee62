/* NumPy, pandas and generic hints. Every path of a Python service converts its values with these two modules. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { PANDAS, PYTHON_TOOLS } from '../../../scripts/parts.ts'
import { isLeftOut } from '../support/left-out.ts'

const PYTHONPATH = [join(import.meta.dirname, '../../../python'), PANDAS, PYTHON_TOOLS].join(':')

/** Checks the JSON of each expression, or the message of its error. */
function check(head: string, expected: Record<string, unknown>): void {
  const script = `${head}
import json, sys
for source in sys.argv[1:]:
    try: print(json.dumps(evaluate(eval(source))))
    except ValueError as error: print(json.dumps(str(error)))`
  const sources = Object.keys(expected)
  const options = { env: { PYTHONPATH }, encoding: 'utf8' } as const
  const lines = execFileSync('/usr/bin/python3', ['-B', '-c', script, ...sources], options).split('\n')

  for (const [at, source] of sources.entries()) {
    const actual: unknown = JSON.parse(lines[at] ?? '')
    const wanted = expected[source]
    if (wanted instanceof RegExp) assert.match(String(actual), wanted, source)
    else assert.deepEqual(actual, wanted, source)
  }
}

test("the scalars of NumPy and pandas are sent as Python's own", { skip: isLeftOut('pandas') }, () => {
  const numbers = 'int8 int16 int32 int64 uint8 uint16 uint32 uint64 float16 float32 float64'.split(' ')

  check('import numpy as np, pandas as pd\nfrom layers._values import to_json as evaluate', {
    ...Object.fromEntries(numbers.map((kind) => [`np.${kind}(7)`, 7])),
    '[np.True_, np.str_("a"), pd.Series([3, 4]).sum()]': [true, 'a', 7],
    '[pd.NaT, pd.NA, np.datetime64("NaT", "s"), np.timedelta64("NaT", "s")]': [null, null, null, null],
    'pd.Timestamp("2030-01-31", tz="UTC")': '2030-01-31T00:00:00+00:00',
    'np.datetime64("2030-01-31")': '2030-01-31',
    'np.datetime64("2030-01-31T12:00", "ns")': '2030-01-31T12:00:00',
    'np.datetime64("2030-01-31T12:00:00.000000001")': '2030-01-31T12:00:00.000000001',
    '{np.int64(1): 2, pd.Timestamp("2030-01-31"): 3}': { 1: 2, '2030-01-31T00:00:00': 3 },
    'pd.DataFrame({"at": pd.to_datetime([None]), "n": pd.array([None], "Int64")}).to_dict("records")': [
      { at: null, n: null },
    ],
    '{pd.NaT: 1}': /key of the type NaTType/,
    'np.int64(2**60)': /as a string/,
    'np.float32("nan")': /Use None/,
    'np.complex64(1)': /value\.real/,
    'np.timedelta64(1, "ns")': /timedelta64\(1, "s"\)/,
    'pd.Timedelta(1)': /total_seconds/,
    'np.array([1])': /tolist/,
    'pd.Series([1])': /tolist/,
    'pd.DataFrame()': /to_dict\("records"\)/,
  })
})

test('generic hints keep their arguments, and convert events too', { skip: isLeftOut('python tools') }, () => {
  const head = `import dataclasses, datetime, typing
from typing_extensions import TypeAliasType
from layers._shapes import Shapes, reader_of
T, K = typing.TypeVar("T"), typing.TypeVar("K")
Many = TypeAliasType("Many", list[T], type_params=(T,))
ByKey = TypeAliasType("ByKey", dict[K, Many[T]], type_params=(T, K))
@dataclasses.dataclass
class Order: day: datetime.date
@dataclasses.dataclass
class Page(typing.Generic[T]): items: Many[T]
def typed(order: Order): pass
def loose(data: dict): pass
ORDER = {"day": "2030-01-31"}
evaluate = repr`
  const order = 'Order(day=datetime.date(2030, 1, 31))'

  check(head, {
    'Shapes().of(Many[Order]).read([ORDER])': `[${order}]`,
    'Shapes().of(Many[int]).schema["items"]["type"]': "'integer'",
    'Shapes().of(ByKey[Order, int]).read({"1": [ORDER]})': `{1: [${order}]}`,
    'Shapes().of(Page[Order]).read({"items": [ORDER]})': `Page(items=[${order}])`,
    'Shapes().of(Many).read([1])': '[1]',
    'reader_of(typed)({**ORDER, "added": 1})': order,
    'reader_of(typed)({"day": 1})': /data\.day: expected a date/,
    '[reader_of(loose)(None), reader_of(print)(1), reader_of(lambda it: it)(2)]': '[None, 1, 2]',
  })
})
