<?php
use Illuminate\Support\Facades\{Crypt, DB, Route};

Route::get('/', fn () => view('notes', [
    'notes' => DB::table('notes')->pluck('text')->map(fn ($text) => Crypt::decryptString($text)),
    'last' => @file_get_contents(storage_path('app/last.txt')),
]));
Route::post('/notes', function () {
    DB::table('notes')->insert(['text' => Crypt::encryptString(request('text'))]);
    file_put_contents(storage_path('app/last.txt'), date('c'));
    return response('', 303, ['Location' => url('/')]);
});
