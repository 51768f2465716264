from django.urls import path

from . import views

urlpatterns = [
    path("", views.orders, name="orders"),
    path("reports/", views.start_report, name="start-report"),
    path("reports/<result_id>/", views.report, name="report"),
]
