class NotesController < ActionController::Base
  def create
    Note.create!(text: params[:text])
    redirect_to root_url
  end
end
