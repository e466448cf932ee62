<link rel="stylesheet" href="{{ asset('notes.css') }}">
<h1>Notes</h1>
<form method="post" action="/notes"><input name="text"></form>
@foreach ($notes as $note)<p>{{ $note }}</p>@endforeach
@if ($last)<footer>Last saved at {{ $last }}</footer>@endif
