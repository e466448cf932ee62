from _shout import shout
from django.shortcuts import redirect, render
from django.urls import path

from .models import Note


def notes(request):
    if request.method == 'POST':
        Note.objects.create(text=shout(request.POST['text']))
        return redirect('/')
    return render(request, 'notes.html', {'notes': Note.objects.all()})


urlpatterns = [path('', notes)]
