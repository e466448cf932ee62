"""wheels.py FOLDER PACKAGE…: packs installed packages as wheels, and prints them as requirements."""
import importlib
import importlib.metadata
import sys
import zipfile
from pathlib import Path

for name in sys.argv[2:]:
    installed = importlib.metadata.distribution(name)
    package = Path(importlib.import_module(name).__file__).parent
    stem = f'{name}-{installed.version}'
    with zipfile.ZipFile(f'{sys.argv[1]}/{stem}-py3-none-any.whl', 'w', zipfile.ZIP_DEFLATED) as wheel:
        for file in package.rglob('*'):
            if file.is_file() and file.suffix != '.pyc':
                wheel.write(file, file.relative_to(package.parent))
        for file, text in {
            'METADATA': f'Metadata-Version: 2.1\nName: {name}\nVersion: {installed.version}\n',
            'WHEEL': 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
            'entry_points.txt': installed.read_text('entry_points.txt') or '',
            'RECORD': '',
        }.items():
            wheel.writestr(f'{stem}.dist-info/{file}', text)
    print(f'{name}=={installed.version}')
